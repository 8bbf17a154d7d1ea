//! Builds images from the programs of this machine's Debian packages.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::bed::Bed;
use crate::project::Project;

/// The files of an image, starting with busybox.
pub struct DebianImage {
    root: PathBuf,
}

impl DebianImage {
    /// Starts an image in a directory of the project.
    pub fn new(project: &Project, name: &str) -> Result<Self> {
        let image = Self {
            root: project.dir().join(format!("image-{name}")),
        };
        image.copy(Path::new("/usr/bin/busybox"))?;
        image.script("mkdir bin etc tmp; chmod 1777 tmp; /usr/bin/busybox --install -s bin")?;
        Ok(image)
    }

    /// Runs a shell script in the image's root, and returns its output.
    fn script(&self, script: &str) -> Result<String> {
        fs::create_dir_all(&self.root)?;
        let mut shell = Command::new("sh");
        let output = shell
            .args(["-ec", script])
            .current_dir(&self.root)
            .output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{script}: {stderr}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Copies a file or directory to the same path in the image, following symbolic links.
    pub fn copy(&self, path: &Path) -> Result<()> {
        let script = format!("cp -rL --parents {} .", path.display());
        self.script(&script).map(drop)
    }

    /// Copies the shared libraries that a program needs.
    pub fn copy_libraries(&self, program: &Path) -> Result<()> {
        let listed = self.script(&format!("ldd {}", program.display()))?;
        let mut paths = listed.split_whitespace().filter(|it| it.starts_with('/'));
        paths.try_for_each(|path| self.copy(Path::new(path)))
    }

    /// Pushes an image that declares a volume at `data` and runs `start` as `user`. Returns its
    /// reference.
    pub fn push(
        self,
        bed: &Bed,
        user: &str,
        data: &str,
        start: &str,
        environment: &str,
    ) -> Result<String> {
        fs::write(
            self.root.join("etc/passwd"),
            format!("{user}:x:999:999::/:/bin/sh\n"),
        )?;
        fs::write(self.root.join("start"), start)?;
        let archive = self.root.with_extension("tar");
        let archive = archive.to_str().context("a path in UTF-8")?;
        self.script(&format!(
            "chmod 755 start; mkdir -p .{data}; chown 999:999 .{data}; tar -cf {archive} ."
        ))?;
        let (host, image) = (bed.host(1), bed.image(&format!("{user}:debian")));
        let volume = format!("VOLUME {data}");
        let changes = [environment, &volume, "USER 999", "CMD [\"/start\"]"];
        let mut import = vec!["import"];
        import.extend(changes.iter().flat_map(|change| ["--change", change]));
        import.extend([archive, &image]);
        host.docker_text(&import)?;
        host.docker_text(&["push", "--quiet", &image])?;
        Ok(image)
    }
}
