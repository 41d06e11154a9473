//! The origin of a pass whose sender is at the other end of a stream.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Write};

use crate::content;
use crate::error::{CopyError, Result, at};
use crate::frame::{Attributes, Entry, Frame, Survey, Want, Wants};
use crate::receive::{Origin, open};
use crate::survey::PARTS_MAX;
use crate::tree::Tree;
use crate::wire::Wire;

pub(crate) struct Remote<'a, S> {
    wire: &'a mut Wire<S>,
    /// The regular files that are to be updated, by their positions in the current listing.
    bases: HashMap<u64, Entry>,
    progress: &'a mut dyn FnMut(u64),
}

impl<'a, S: Read + Write> Remote<'a, S> {
    pub(crate) fn new(wire: &'a mut Wire<S>, progress: &'a mut dyn FnMut(u64)) -> Self {
        Self { wire, bases: HashMap::new(), progress }
    }

    fn answer(&mut self, survey: &Survey, tree: &Tree) -> Result<()> {
        if survey.parts.len() > PARTS_MAX {
            return Err(CopyError::Protocol("a survey that is too long"));
        }
        for part in &survey.parts {
            let entry =
                self.bases.get(&part.index).filter(|entry| content::is_window(part.range, entry));
            let path = &entry
                .ok_or(CopyError::Protocol("a survey of something else than a wanted file"))?
                .path;
            let handle = tree.handle(path).map_err(at(path))?;
            let digests = open(&handle).and_then(|file| content::digests(&file, part.range));
            self.wire.send(Frame::Digests(digests.map_err(at(path))?))?;
        }
        Ok(())
    }
}

impl<S: Read + Write> Origin for Remote<'_, S> {
    fn listing(&mut self) -> Result<Vec<Entry>> {
        match self.wire.receive()? {
            Frame::Listing(listing) => Ok(listing.entries),
            _ => Err(CopyError::Protocol("no listing")),
        }
    }

    fn may_miss_writes(&self) -> bool {
        false
    }

    fn compares(&self, own: &Entry, entry: &Entry) -> bool {
        // A small file is worth a digest only if it is probably equal.
        own.size >= content::COMPARED_BYTES_MIN
            || (own.size, own.modified) == (entry.size, entry.modified)
    }

    fn request(&mut self, entries: &[Entry], wants: Vec<Want>) -> Result<()> {
        let updated = wants
            .iter()
            .filter(|want| want.has_base)
            .map(|it| (it.index, &entries[it.index as usize]));
        self.bases = updated
            .filter(|(_, entry)| entry.is_file())
            .map(|(index, it)| (index, it.clone()))
            .collect();
        self.wire.send(Frame::Wants(Wants { wants, answers_surveys: true }))?;
        self.wire.flush()
    }

    fn attributes(&mut self, _entry: &Entry, tree: &Tree) -> Result<Option<Attributes>> {
        let mut frame = self.wire.receive()?;
        if let Frame::Survey(survey) = &frame {
            self.answer(survey, tree)?;
            frame = self.wire.receive()?;
        }
        match frame {
            Frame::Attributes(attributes) => Ok(Some(attributes)),
            Frame::Gone(()) => Ok(None),
            _ => Err(CopyError::Protocol("no attributes")),
        }
    }

    fn content(&mut self, entry: &Entry, file: Option<&File>) -> Result<()> {
        match file {
            Some(file) => content::receive(self.wire, entry, file, self.progress),
            None if self.wire.receive()? == Frame::End(()) => Ok(()),
            None => Err(CopyError::Protocol("content for a file that has none")),
        }
    }
}
