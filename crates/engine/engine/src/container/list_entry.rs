//! What a container keeps of the last list that showed it.

/// Everything but the time that a container's summary depends on besides its record.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Surroundings {
    /// Whether the name that the user gave still refers to the container's image.
    pub(crate) has_image_name: bool,
    /// The names that other containers' links give it.
    pub(crate) link_names: Vec<String>,
    /// The IDs of its networks, if they exist.
    pub(crate) network_ids: Vec<Option<String>>,
    /// Whether it has annotations, and the client wants them.
    pub(crate) shows_annotations: bool,
}

/// A container's summary as JSON.
#[derive(Debug)]
pub(crate) struct ListedJson {
    pub(crate) surroundings: Surroundings,
    /// The text before and after the characters of the status.
    pub(crate) before: Box<str>,
    pub(crate) after: Box<str>,
}
