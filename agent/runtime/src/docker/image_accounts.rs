//! Reads `/etc/passwd` and `/etc/group` of images, and checks the mount point of the shim.

use agent_core::runtime_error::RuntimeError;
use model::AttemptId;
use model::users::UnixIds;
use safepath::Kind;

use super::DockerRuntime;
use super::accounts::ImageAccounts;
use super::responses::Image;
use crate::shim::MOUNT_POINT;

impl DockerRuntime {
    /// The account files to mount in a job's container; `None` if the image's are sufficient.
    /// Rejects an image that could replace the shim.
    pub(super) async fn accounts(
        &self,
        image: &Image,
        attempt: AttemptId,
        (user, ids): (&str, &UnixIds),
    ) -> Result<Option<ImageAccounts>, RuntimeError> {
        let cell = self.accounts.of(&image.id);
        let image_accounts = cell
            .get_or_try_init(|| self.read_accounts(image, attempt))
            .await?;
        Ok(image_accounts.with_user(user, ids))
    }

    async fn read_accounts(
        &self,
        image: &Image,
        attempt: AttemptId,
    ) -> Result<ImageAccounts, RuntimeError> {
        let container = self.create_image_container(image, attempt).await?;
        let passwd = self.engine.file(&container.name, "/etc/passwd").await;
        let group = self.engine.file(&container.name, "/etc/group").await;
        let kind = self
            .kind_in_image(&container.name, &image.volumes, MOUNT_POINT)
            .await;
        container.remove().await?;
        if kind? == Some(Kind::Link) {
            let reason = format!("{MOUNT_POINT} is a link in the image: use an image without it");
            return Err(RuntimeError::InvalidRequest { reason });
        }
        Ok(ImageAccounts {
            passwd: passwd?.unwrap_or_default(),
            group: group?.unwrap_or_default(),
        })
    }
}
