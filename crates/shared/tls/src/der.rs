//! Splits DER into its elements and joins them again, for code that must keep the rest of a certificate as it is.
//!
//! `asn1_rs`, on which `x509_parser` is built, reads and writes the tags and lengths.

use x509_parser::asn1_rs::{Any, Class, FromDer as _, Header, Length, Tag, ToDer as _};

/// The number of the field of a certificate's body that has its version.
pub const VERSION: u32 = 0;
/// The number of the field of a certificate's body that has its extensions.
pub const EXTENSIONS: u32 = 3;
/// A tag, and a length of less than 64 KiB. webpki reads nothing longer.
const HEADER_BYTES_MAX: usize = 4;

/// An element of DER.
#[derive(Clone, Copy)]
pub struct Element<'a> {
    class: Class,
    is_constructed: bool,
    tag: Tag,
    /// The content, without the tag and the length.
    pub value: &'a [u8],
    /// With the tag and the length.
    pub whole: &'a [u8],
}

impl<'a> Element<'a> {
    /// The element with which `der` begins.
    pub fn first(der: &'a [u8]) -> Option<Self> {
        let (rest, header) = Header::from_der(der).ok()?;
        let start = der.len() - rest.len();
        if start > HEADER_BYTES_MAX {
            return None;
        }
        let value = rest.get(..header.length().definite().ok()?)?;
        Some(Self {
            class: header.class(),
            is_constructed: header.is_constructed(),
            tag: header.tag(),
            value,
            whole: &der[..start + value.len()],
        })
    }

    /// The elements in its value.
    pub fn children(self) -> Option<Vec<Self>> {
        let mut children = Vec::new();
        let mut rest = self.value;
        while !rest.is_empty() {
            let next = Self::first(rest)?;
            rest = &rest[next.whole.len()..];
            children.push(next);
        }
        Some(children)
    }

    /// Whether it is the field `[number]`.
    pub fn is_field(self, number: u32) -> bool {
        self.class == Class::ContextSpecific && self.is_constructed && self.tag == Tag(number)
    }
}

/// The elements of `der`, which must be exactly one sequence.
pub fn read_sequence(der: &[u8]) -> Option<Vec<Element<'_>>> {
    let outer = Element::first(der).filter(|outer| outer.whole.len() == der.len())?;
    if outer.class != Class::Universal || !outer.is_constructed || outer.tag != Tag::Sequence {
        return None;
    }
    outer.children()
}

/// A sequence of elements that are already encoded.
pub fn sequence(elements: &[u8]) -> Vec<u8> {
    encode(Class::Universal, true, Tag::Sequence, elements)
}

/// The field `[number]` around an element that is already encoded.
pub fn field(number: u32, element: &[u8]) -> Vec<u8> {
    encode(Class::ContextSpecific, true, Tag(number), element)
}

/// An element of a simple type, such as an integer or a string.
pub fn primitive(tag: Tag, value: &[u8]) -> Vec<u8> {
    encode(Class::Universal, false, tag, value)
}

fn encode(class: Class, is_constructed: bool, tag: Tag, value: &[u8]) -> Vec<u8> {
    let header = Header::new(class, is_constructed, tag, Length::Definite(value.len()));
    Any::new(header, value).to_der_vec().expect("writing to memory does not fail")
}
