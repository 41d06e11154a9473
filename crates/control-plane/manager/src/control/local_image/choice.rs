//! The rule for which image a service gets when a client names it without a digest. Pure.
//!
//! A name stands for the registry's image if the registry has one, and otherwise for the build that got the name last.
//! A service follows its name when the client asks for that, or when its tasks are replaced anyway. If the answer is in
//! doubt, or older than what the service has had, the service keeps its image. A release's service follows its name only
//! when the client asks.

use swarm_proto::v1::LocalImage;

/// What a service runs.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Image {
    /// Whatever each node finds under the name.
    Tag,
    /// The registry's image with this digest.
    Digest(String),
    /// An image that was built or loaded on a manager.
    Build(LocalImage),
}

/// An image, and the order in which it got its name: see `Naming::order`.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Dated {
    pub(super) image: Image,
    pub(super) at_nanos: u64,
}

/// Why a service might get another image now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// It should not: its tasks keep running, as when it is scaled.
    None,
    /// Its tasks are created or replaced anyway.
    NewTasks,
    /// Its tasks are replaced anyway, but a release has chosen their image.
    NewTasksOfRelease,
    /// The client asks for the build that has the name now.
    Request,
    /// The client has named the offered build by its ID.
    Id,
}

/// What the registry says about the tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Registry {
    NotAsked,
    /// It is slow or down, or refuses to answer.
    Failed,
    LacksTag,
    Has(String),
}

/// Everything that the choice depends on.
#[derive(Debug, Clone)]
pub(super) struct Question {
    /// What the service runs; `None` if it is new, or had another name.
    pub(super) current: Option<Image>,
    /// The newest image that the service has had under the name, or without `current`, that any service has had.
    pub(super) newest: Option<Dated>,
    /// What has the name on the managers: a build, or a tag if that image has come from the registry.
    pub(super) offer: Option<Dated>,
    pub(super) occasion: Occasion,
    pub(super) registry: Registry,
    /// The client has asked for the registry's digest.
    pub(super) wants_digest: bool,
    /// A manager that can't be asked may have a newer build.
    pub(super) is_incomplete: bool,
    /// A node has pulled the tag from its registry.
    pub(super) is_pulled: bool,
}

/// Why the client may not get what it expects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Warning {
    RegistryFailed,
    RegistryLacksTag,
    ManagerSilent,
    /// The managers have only a build that is older than the service's image.
    NothingNewer,
    /// The service keeps its release's image, although the build with this ID has got the name since.
    OfRelease(String),
}

/// The image of the service, and a warning if that is an earlier one than the client may expect.
pub(super) fn choose(question: &Question) -> (Image, Option<Warning>) {
    let known = question.known();
    match (question.occasion, &question.offer, &question.registry) {
        (Occasion::None, ..) => return (known, None),
        (Occasion::NewTasksOfRelease, ..) => {
            return (known, question.newer_build().map(|it| Warning::OfRelease(it.id.clone())));
        }
        (Occasion::Id, Some(offer), _) => return (offer.image.clone(), None),
        (_, _, Registry::Has(digest)) if question.wants_digest => {
            return (Image::Digest(digest.clone()), None);
        }
        (_, _, Registry::Failed) if question.wants_digest && question.is_of_registry() => {
            return (known, Some(Warning::RegistryFailed));
        }
        _ => {}
    }
    if question.is_incomplete && matches!(question.current, Some(Image::Build(_))) {
        return (known, Some(Warning::ManagerSilent));
    }
    match &question.offer {
        Some(offer @ Dated { image: Image::Build(build), .. }) => {
            if matches!(&known, Image::Build(known) if known.id == build.id) {
                (known, None)
            } else if question.is_new(offer) {
                (offer.image.clone(), None)
            } else {
                pass_over_build(question, known)
            }
        }
        _ => choose_without_build(question, known),
    }
}

/// The choice if the offered build is a leftover, or was rolled back.
fn pass_over_build(question: &Question, known: Image) -> (Image, Option<Warning>) {
    match (&question.current, &question.registry) {
        // With a bare tag, the manager would run its leftover.
        (_, Registry::Has(digest)) => (Image::Digest(digest.clone()), None),
        (Some(Image::Digest(_)), Registry::Failed) => (known, Some(Warning::RegistryFailed)),
        // The client has changed something else.
        (Some(Image::Build(_) | Image::Tag), _) if question.occasion == Occasion::NewTasks => {
            (known, None)
        }
        _ => (known, Some(Warning::NothingNewer)),
    }
}

/// The choice if no manager has a build of that name.
fn choose_without_build(question: &Question, known: Image) -> (Image, Option<Warning>) {
    match (&question.current, &question.registry) {
        (Some(Image::Digest(_)), Registry::Failed) => (known, Some(Warning::RegistryFailed)),
        (Some(Image::Digest(_)), Registry::LacksTag) => (known, Some(Warning::RegistryLacksTag)),
        // A user has pushed the build or pulled another one. A push leaves the time of the name as it is.
        (Some(Image::Build(_)), Registry::NotAsked)
            if question.offer.as_ref().is_some_and(|it| it.at_nanos >= question.newest_nanos()) =>
        {
            (Image::Tag, None)
        }
        (Some(Image::Build(_)), _) => (known, None),
        (None, _) if question.is_incomplete && matches!(known, Image::Build(_)) => {
            (known, Some(Warning::ManagerSilent))
        }
        _ => (Image::Tag, None),
    }
}

impl Question {
    /// What the service gets if the name leads to nothing better.
    fn known(&self) -> Image {
        let newest = self.newest.as_ref().map(|newest| &newest.image);
        self.current.as_ref().or(newest).cloned().unwrap_or(Image::Tag)
    }

    fn newest_nanos(&self) -> u64 {
        self.newest.as_ref().map_or(0, |newest| newest.at_nanos)
    }

    /// The offered build, if it has got the name after the service got another image.
    fn newer_build(&self) -> Option<&LocalImage> {
        let offer = self.offer.as_ref().filter(|offer| offer.at_nanos > self.newest_nanos())?;
        let Image::Build(build) = &offer.image else { return None };
        let is_current = matches!(&self.current, Some(Image::Build(own)) if own.id == build.id);
        (!is_current).then_some(build)
    }

    /// Whether the registry would probably have answered with an image. For most names of builds, it never does.
    fn is_of_registry(&self) -> bool {
        let offered = self.offer.as_ref().map(|offer| &offer.image);
        let offers_build = matches!(offered, Some(Image::Build(_)));
        match &self.current {
            Some(Image::Digest(_)) => true,
            Some(Image::Build(_)) => offered == Some(&Image::Tag),
            Some(Image::Tag) => offers_build && self.is_pulled,
            None => offers_build && matches!(self.known(), Image::Digest(_)),
        }
    }

    /// Whether the offered build has got its name late enough to replace the known image.
    fn is_new(&self, offer: &Dated) -> bool {
        let is_asked = self.occasion == Occasion::Request;
        match (&self.current, self.newest.as_ref().map(|newest| &newest.image)) {
            // What a registry had for other services says nothing about the age of builds.
            (None, None | Some(Image::Digest(_) | Image::Tag)) => true,
            (Some(_), None | Some(Image::Tag)) if is_asked => true,
            // The newest build has been rolled back, and returns only if the client asks.
            (Some(Image::Build(_) | Image::Tag), _) if !is_asked => {
                offer.at_nanos > self.newest_nanos()
            }
            _ => offer.at_nanos >= self.newest_nanos(),
        }
    }
}
