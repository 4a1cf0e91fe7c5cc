//! Gives all attempts of a job the same images, and keeps it from nodes that cannot get them.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::apply::{ApplyContext, invalid};
use crate::command::{Rejection, Reply};
use crate::files::image_pin::ImagePin;
use crate::files::stored_image::{full_name, owner_of};
use crate::id::{JobId, NodeId};
use crate::jobs::assignment::{AttemptEvent, ExitReport, NotStarted};
use crate::jobs::attempt::Outcome;
use crate::jobs::spec::JobSpec;
use crate::since;
use crate::table::RecordKey;
use crate::users::UserName;

impl ApplyContext<'_> {
    /// Pins the stored images of a new job, and completes the name under which it saves one.
    pub(in crate::apply) fn resolve_images(
        &self,
        by: &UserName,
        spec: &mut JobSpec,
    ) -> Result<(), Rejection> {
        if let Some(name) = &spec.images().save_as {
            spec.images_mut().save_as = Some(
                self.state
                    .new_image_name(by, &full_name(by, name))?
                    .to_string(),
            );
        }
        let stored = spec
            .references()
            .filter(|_| self.state.has(since::STORED_IMAGES))
            .filter_map(|name| Some((owner_of(name)?, name.clone())));
        for (owner, name) in Vec::from_iter(stored) {
            // An exact rerun has the pins of the earlier job.
            let found = match spec.images().pins.get(&name).and_then(|pin| pin.digest) {
                Some(id) => self
                    .state
                    .uploads
                    .get(&owner, id)
                    .map(|upload| (id, upload)),
                None => self.state.stored_image(&name),
            };
            let Some((id, _)) = found.filter(|(_, upload)| upload.is_complete) else {
                let cause = found.and_then(|(_, upload)| upload.loss_message());
                return Err(invalid(
                    "image",
                    cause.unwrap_or(format!(
                        "this version of {name} does not exist: see goctl images"
                    )),
                ));
            };
            spec.images_mut().pins.insert(
                name,
                ImagePin {
                    digest: Some(id),
                    ..ImagePin::default()
                },
            );
        }
        Ok(())
    }

    /// A job that waits for the one that saves its image would get the version from before.
    pub(super) fn check_images_are_saved(&self, specs: &[JobSpec]) -> Result<(), Rejection> {
        let mut saved = BTreeSet::new();
        for spec in specs {
            let waits =
                spec.dependency.is_some() || !spec.attachments().lineage().inputs.is_empty();
            let mut names = spec.images().pins.keys().filter(|_| waits);
            if let Some(name) = names
                .find(|name| saved.contains(name) || self.state.saving_jobs.contains_key(*name))
            {
                return Err(invalid(
                    "image",
                    format!("another job is yet to save {name}: submit after its end"),
                ));
            }
            saved.extend(&spec.images().save_as);
        }
        Ok(())
    }

    /// The first pin of a reference stays.
    pub(in crate::apply) fn pin_image(
        &mut self,
        id: JobId,
        reference: &str,
        pin: ImagePin,
    ) -> Reply {
        if let Some(job) = self.state.job(id)
            && job.spec.references().any(|own| own == reference)
            && owner_of(reference).is_none()
            && !job.spec.images().pins.contains_key(reference)
        {
            let mut spec = JobSpec::clone(&job.spec);
            spec.images_mut().pins.insert(reference.into(), pin);
            self.put_spec(id, spec);
        }
        Reply::Done
    }

    /// Takes the pin out of the report of a start, and excludes a node that lacks the image.
    pub(in crate::apply) fn learn_image(
        &mut self,
        id: JobId,
        node: NodeId,
        event: &mut AttemptEvent,
    ) -> Option<()> {
        let started = match event {
            AttemptEvent::Exited(report)
                if report.why_not_started() == Some(NotStarted::LacksImage) =>
            {
                return self.exclude_node(id, node, report);
            }
            AttemptEvent::Exited(report) => report.start_info.as_mut()?,
            AttemptEvent::Running(started) | AttemptEvent::PortsBound(started, _) => started,
            AttemptEvent::Control(_) => return None,
        };
        let pin = started
            .pin
            .take()
            .filter(|_| self.state.has(since::STORED_IMAGES))?;
        self.pin_image(id, &self.state.job(id)?.spec.image.clone(), *pin);
        Some(())
    }

    /// The attempt fails instead if too few nodes would be left.
    fn exclude_node(&mut self, id: JobId, node: NodeId, report: &mut ExitReport) -> Option<()> {
        let (spec, name) = (&self.state.job(id)?.spec, self.node_name(node));
        if spec.placement().nodes_without_image.contains(&name) {
            return None;
        }
        let others = self.state.nodes().filter(|other| {
            other.id != node
                && !self.state.is_down(other.id)
                && other.can_run(spec, &spec.resources)
        });
        if others.count() < spec.width() as usize {
            report.outcome = Outcome::ImagePullFailed;
            return None;
        }
        let mut spec = JobSpec::clone(spec);
        Arc::make_mut(spec.placement.get_or_insert_default())
            .nodes_without_image
            .insert(name);
        self.put_spec(id, spec);
        Some(())
    }

    fn put_spec(&mut self, id: JobId, spec: JobSpec) {
        self.mark_dirty(RecordKey::Spec(id));
        self.state.replace_spec(id, spec);
    }
}
