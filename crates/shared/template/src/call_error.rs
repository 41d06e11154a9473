//! Why a function or a field gives no value, in Go's wording. The evaluator adds the place in the template.

use thiserror::Error;

/// The name of a value's type in Go.
type Kind = &'static str;

/// Why a call failed.
#[derive(Debug, Error)]
pub(crate) enum CallError {
    #[error("wrong number of args for {function}: want {wanted} got {got}")]
    ArgumentCount { function: String, wanted: usize, got: usize },
    #[error("wrong number of args for {function}: want at least 1 got 0")]
    NoArguments { function: String },
    #[error("wrong type for value; expected {wanted}; got {got}")]
    ArgumentType { wanted: Kind, got: Kind },
    #[error("error calling {function}: {cause}")]
    Failed { function: String, cause: Cause },
}

/// Why a function refuses the values of its arguments.
#[derive(Debug, Error)]
pub(crate) enum Cause {
    #[error("len of nil pointer")]
    LengthOfNil,
    #[error("len of type {0}")]
    NoLength(Kind),
    #[error("value has type {0}; should be string")]
    KeyType(Kind),
    #[error("cannot index slice/array with type {0}")]
    IndexType(Kind),
    #[error("index out of range: {0}")]
    OutOfRange(i64),
    #[error("index of untyped nil")]
    IndexOfNil,
    #[error("can't index item of type {0}")]
    NotIndexable(Kind),
    #[error("can't slice item of type {0}")]
    NotSliceable(Kind),
    #[error("cannot 3-index slice a string")]
    ThirdBound,
    #[error("invalid slice index: {0} > {1}")]
    Backwards(usize, usize),
    #[error("missing argument for comparison")]
    NothingToCompare,
    #[error("non-comparable type")]
    NotComparable,
    #[error("incompatible types for comparison")]
    Incompatible,
    #[error("invalid type for comparison")]
    NotOrdered,
    #[error("no separator")]
    NoSeparator,
    #[error("negative count {0}")]
    NegativeCount(i64),
    #[error("{kind} target {name} not found")]
    NoTarget { kind: String, name: String },
    #[error("{kind} target {name} is not UTF-8 text")]
    BinaryTarget { kind: String, name: String },
}

/// Why a value has no field of some name.
#[derive(Debug, Error)]
pub(crate) enum FieldError {
    #[error("can't evaluate field {name} in type {kind}")]
    NoField { name: String, kind: Kind },
    #[error("map has no entry for key {0:?}")]
    NoEntry(String),
    #[error("nil data; no entry for key {0:?}")]
    Nil(String),
}

impl CallError {
    pub(crate) fn argument_count(function: &str, wanted: usize, got: usize) -> Self {
        Self::ArgumentCount { function: function.to_owned(), wanted, got }
    }

    pub(crate) fn failed(function: &str, cause: Cause) -> Self {
        Self::Failed { function: function.to_owned(), cause }
    }
}
