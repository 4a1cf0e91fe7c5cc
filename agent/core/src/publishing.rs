//! The order in which an attempt publishes its folder on a volume (ADR 67).
//!
//! A node can die between any two steps, or pause there until later attempts have ended. Volumes
//! have no locks. The steps rely only on this: a rename is atomic, and never replaces a folder that
//! has files.

use model::FencingToken;
use model::files::published::Publication;
use model::id::AttemptRef;
use model::jobs::attempt::AttemptResult;

/// The folders that a task can have. Its attempts are named by their fencing tokens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Folder {
    /// The one that users see.
    Final,
    /// An attempt writes it.
    Partial(FencingToken),
    /// It is being removed.
    Discarded(FencingToken),
    /// It was published by an attempt that does not count. It stays, so that a paused node cannot
    /// move a later folder to this name.
    Unaccepted(FencingToken),
}

/// Who has written [`Folder::Final`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occupant {
    /// It does not exist.
    Nobody,
    /// This attempt of the task.
    Attempt(FencingToken),
    /// Anybody else.
    Other,
}

/// The folders of one task, as one of its attempts sees them.
pub trait Destination {
    /// Why a step has failed.
    type Error;

    /// Looks at the final folder.
    fn occupant(&mut self) -> Result<Occupant, Self::Error>;

    /// The error for a final folder that must stay.
    fn occupied(&self) -> Self::Error;

    /// The attempts with a partial or a discarded folder.
    fn unfinished(&mut self) -> Result<Vec<FencingToken>, Self::Error>;

    /// True if the volume has this folder.
    fn exists(&mut self, folder: Folder) -> Result<bool, Self::Error>;

    /// Renames a folder durably, if it exists.
    fn rename(&mut self, from: Folder, to: Folder) -> Result<(), Self::Error>;

    /// Removes a folder, if it exists.
    fn remove(&mut self, folder: Folder) -> Result<(), Self::Error>;

    /// Copies the results durably into a new folder, and notes what that has.
    fn write(&mut self, folder: Folder) -> Result<(), Self::Error>;

    /// What the node has recorded. Fails unless the final folder has just that.
    fn verify(&mut self) -> Result<Publication, Self::Error>;

    /// Removes the results from the node.
    fn free_node(&mut self) -> Result<(), Self::Error>;
}

/// Clears what earlier attempts and tries have left. Fails if the final name is taken.
pub fn prepare<D: Destination>(at: &mut D, own: FencingToken) -> Result<(), D::Error> {
    for attempt in at.unfinished()? {
        if attempt <= own {
            discard(at, attempt)?;
        }
    }
    match at.occupant()? {
        Occupant::Nobody => Ok(()),
        // There would be no later attempt if the cluster had accepted that one.
        Occupant::Attempt(earlier) if earlier < own => retract(at, earlier),
        Occupant::Attempt(_) | Occupant::Other => Err(at.occupied()),
    }
}

/// Begins to publish the results of a program that has succeeded. Returns true if it has written a
/// folder: the node must then record durably what that has. [`complete`] follows in any case.
/// Both can be repeated after a restart.
pub fn begin<D: Destination>(at: &mut D, own: FencingToken) -> Result<bool, D::Error> {
    if at.occupant()? == Occupant::Attempt(own) {
        return Ok(false);
    }
    // A second folder of this attempt could not be taken back.
    if at.exists(Folder::Unaccepted(own))? {
        return Err(at.occupied());
    }
    prepare(at, own)?;
    at.write(Folder::Partial(own))?;
    Ok(true)
}

/// Gives the folder of [`begin`] its final name.
pub fn complete<D: Destination>(
    at: &mut D,
    own: FencingToken,
    has_written: bool,
) -> Result<Publication, D::Error> {
    if has_written {
        at.rename(Folder::Partial(own), Folder::Final)?;
    }
    at.verify()
}

/// Leaves one copy of the results, once the cluster has decided about the attempt.
pub fn settle<D: Destination>(
    at: &mut D,
    own: FencingToken,
    is_accepted: bool,
) -> Result<(), D::Error> {
    if is_accepted {
        at.verify()?;
        return at.free_node();
    }
    discard(at, own)?;
    if at.occupant()? == Occupant::Attempt(own) {
        retract(at, own)?;
    }
    Ok(())
}

/// Whether the folder of an attempt counts, by the ended attempts of its task. `None` if it is not
/// among them, as after a purge or a recovery.
pub fn is_accepted(attempt: AttemptRef, ended: &[AttemptResult]) -> Option<bool> {
    let own = ended
        .iter()
        .find(|own| own.fencing_token == attempt.fencing_token)?;
    Some(own.publication().is_some())
}

/// The rename keeps its writer from publishing a folder that is half removed.
fn discard<D: Destination>(at: &mut D, attempt: FencingToken) -> Result<(), D::Error> {
    at.remove(Folder::Discarded(attempt))?;
    at.rename(Folder::Partial(attempt), Folder::Discarded(attempt))?;
    at.remove(Folder::Discarded(attempt))
}

fn retract<D: Destination>(at: &mut D, attempt: FencingToken) -> Result<(), D::Error> {
    at.rename(Folder::Final, Folder::Unaccepted(attempt))
}
