//! The user's working copy, and the edits that change it.

use super::words::Quality;

/// A version of the code. Release `n` needs the schema `n`, and works with later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppRelease {
    pub(crate) number: u32,
    pub(crate) quality: Quality,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileEdit {
    /// Writes the next release, and publishes its image. It also repairs a port or a script.
    Release(Quality),
    /// Changes a variable in the compose file, which replaces all servers but the database.
    Setting,
    Replicas(u32),
    /// Points the route at a port on which nothing listens.
    WrongPort,
    /// Changes only the migration, so that it fails.
    BrokenScript,
    DatabaseImage,
    RenameService,
    RenameVolume,
    /// Sets the database's folder of the project to `data`.
    BindKind,
    /// Rotates the password in `.env`, and the secret that is a file of the project.
    Passwords,
    /// Admits fewer addresses to the route.
    Restriction,
    /// Constrains the database to the host with this number.
    Constraint(u32),
}

/// The parts of the files that edits change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checkout {
    pub(crate) release: AppRelease,
    pub(crate) setting: u32,
    pub(crate) replicas: u32,
    pub(crate) has_wrong_port: bool,
    pub(crate) has_broken_script: bool,
    pub(crate) database_image: u32,
    pub(crate) is_service_renamed: bool,
    pub(crate) is_volume_renamed: bool,
    pub(crate) is_bind_data: bool,
    pub(crate) constraint: Option<u32>,
    pub(crate) rotations: u32,
    pub(crate) restrictions: u32,
}

impl Checkout {
    /// The files before the first release.
    pub(crate) const NEW: Self = Self {
        release: AppRelease {
            number: 0,
            quality: Quality::Unpublished,
        },
        setting: 1,
        replicas: 2,
        has_wrong_port: false,
        has_broken_script: false,
        database_image: 1,
        is_service_renamed: false,
        is_volume_renamed: false,
        is_bind_data: false,
        constraint: None,
        rotations: 0,
        restrictions: 0,
    };

    pub(crate) fn edit(&mut self, edit: FileEdit) {
        match edit {
            FileEdit::Release(quality) => {
                self.release = AppRelease {
                    number: self.release.number + 1,
                    quality,
                };
                self.has_wrong_port = false;
                self.has_broken_script = false;
            }
            FileEdit::Setting => self.setting += 1,
            FileEdit::Passwords => self.rotations += 1,
            FileEdit::Restriction => self.restrictions += 1,
            FileEdit::Replicas(count) => self.replicas = count,
            FileEdit::WrongPort => self.has_wrong_port = true,
            FileEdit::BrokenScript => self.has_broken_script = true,
            FileEdit::DatabaseImage => self.database_image += 1,
            FileEdit::RenameService => self.is_service_renamed = true,
            FileEdit::RenameVolume => self.is_volume_renamed = true,
            FileEdit::BindKind => self.is_bind_data = true,
            FileEdit::Constraint(host) => self.constraint = Some(host),
        }
    }

    /// Returns true if nothing in these files can make a deploy fail.
    pub(crate) fn works(&self) -> bool {
        self.release.quality.works()
            && !self.has_wrong_port
            && !self.has_broken_script
            && !self.is_volume_renamed
            && self.constraint.is_none()
    }
}
