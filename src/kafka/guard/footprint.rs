//! What a request takes in memory once it is decoded.

/// Bytes of memory for each part of a request.
#[derive(Clone, Copy, Debug)]
pub(in crate::kafka) struct Weights {
    /// A struct or a string in an array, or a tag.
    pub(in crate::kafka) element: usize,
    /// A number in an array.
    pub(in crate::kafka) number: usize,
    /// A byte of a string.
    pub(in crate::kafka) text_byte: usize,
}

/// What the guard found in a body.
#[derive(Clone, Copy, Debug)]
pub(in crate::kafka) struct Footprint {
    /// The sum of the weights of its parts.
    pub(in crate::kafka) bytes: usize,
    /// Array elements and tags.
    pub(in crate::kafka) elements: usize,
    /// Bytes of its longest string.
    pub(in crate::kafka) longest_text: usize,
    /// False if one of its strings is not valid UTF-8.
    pub(in crate::kafka) is_utf8: bool,
}

impl Weights {
    /// Every element weighs one, strings nothing.
    pub(super) const COUNT: Self = Self { element: 1, number: 1, text_byte: 0 };
}

impl Footprint {
    pub(super) const EMPTY: Self = Self { bytes: 0, elements: 0, longest_text: 0, is_utf8: true };
}
