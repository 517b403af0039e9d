//! Estimates the memory that a decoded request needs.

/// The estimated bytes for each part of a request.
#[derive(Clone, Copy, Debug)]
pub(in crate::kafka) struct Weights {
    /// Per struct or string in an array, and per tagged field.
    pub(in crate::kafka) element: usize,
    /// Per number in an array.
    pub(in crate::kafka) number: usize,
    /// Per byte of a string.
    pub(in crate::kafka) text_byte: usize,
}

/// The guard's measurements of a body.
#[derive(Clone, Copy, Debug)]
pub(in crate::kafka) struct Footprint {
    /// The sum of the weights of its parts.
    pub(in crate::kafka) bytes: usize,
    /// The number of array elements and tagged fields.
    pub(in crate::kafka) elements: usize,
    /// The length of the longest string.
    pub(in crate::kafka) longest_text: usize,
    /// False if one of its strings is not valid UTF-8.
    pub(in crate::kafka) is_utf8: bool,
}

impl Weights {
    /// Counts elements and ignores strings.
    pub(super) const COUNT: Self = Self { element: 1, number: 1, text_byte: 0 };
}

impl Footprint {
    pub(super) const EMPTY: Self = Self { bytes: 0, elements: 0, longest_text: 0, is_utf8: true };
}
