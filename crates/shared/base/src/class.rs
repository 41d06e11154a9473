//! The class of an error. All interfaces share these classes and map them to HTTP statuses and from gRPC codes.

/// The classes of moby's `errdefs`; they decide the status of an HTTP response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// The request itself is wrong: 400.
    InvalidParameter,
    /// Credentials are missing or wrong: 401.
    Unauthorized,
    /// The request is valid but not allowed: 403.
    Forbidden,
    /// The named object does not exist: 404.
    NotFound,
    /// The request contradicts the object's state: 409.
    Conflict,
    /// The body exceeds its limit: 413.
    TooLarge,
    /// Something underneath failed: 500.
    System,
    /// The feature does not exist here: 501.
    NotImplemented,
    /// It does not work now, but may work later or elsewhere: 503.
    Unavailable,
    /// The object already is in the requested state: 304, without a body.
    NotModified,
}

impl ErrorClass {
    /// The HTTP status that Docker uses for this class.
    #[must_use]
    pub fn http_status(self) -> u16 {
        match self {
            Self::NotModified => 304,
            Self::InvalidParameter => 400,
            Self::Unauthorized => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::Conflict => 409,
            Self::TooLarge => 413,
            Self::System => 500,
            Self::NotImplemented => 501,
            Self::Unavailable => 503,
        }
    }

    /// The class of a gRPC status code, as moby maps errors of the cluster's services.
    #[must_use]
    pub fn of_grpc_code(code: i32) -> Self {
        match code {
            // Invalid argument, failed precondition, out of range.
            3 | 9 | 11 => Self::InvalidParameter,
            5 => Self::NotFound,
            // Already exists, aborted.
            6 | 10 => Self::Conflict,
            7 => Self::Forbidden,
            16 => Self::Unauthorized,
            12 => Self::NotImplemented,
            14 => Self::Unavailable,
            _ => Self::System,
        }
    }
}
