//! A host that boots Debian 13 with its own kernel under QEMU. It replaces one host of a test
//! cluster, and has that host's name, address and switch port.
//!
//! The processor is emulated, unless `JACO_KVM` is set. Programs then start 50 to 100 times slower.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_core::hash::sha256_hex;

use super::host::Host;
use super::layout::{CACHE, OWNER};
use super::namespace::{Namespace, ip, stderr_of};
use super::poll::poll_until;
use super::process::Process;
use super::{Bed, install};

/// The script that builds the disk of all virtual machines.
const IMAGE: &str = include_str!("../../../packaging/machine-image.sh");

/// The environment variable that selects hardware virtualization.
const KVM: &str = "JACO_KVM";

const BOOT_TIMEOUT: Duration = Duration::from_secs(900);

/// Kernel arguments. The last four switch off work that is slow under emulation.
const KERNEL_ARGUMENTS: &str = "root=/dev/vda ro console=ttyS0 quiet \
    mitigations=off no5lvl init_on_alloc=0 cryptomgr.notests";

/// A virtual machine, which is stopped with its test cluster.
#[derive(Debug)]
pub struct VirtualMachine<'a> {
    host: &'a Host,
    switch: Namespace,
    process: Process,
    image: PathBuf,
    ssh_config: PathBuf,
}

impl Bed {
    /// Replaces the first `count` hosts with virtual machines, and waits until they have booted.
    /// Each has the folder `files` as its read-only disk `/dev/vdb`.
    pub fn boot_virtual_machines(
        &self,
        count: usize,
        files: &Path,
    ) -> Result<Vec<VirtualMachine<'_>>> {
        let image = image()?;
        let hosts = &self.hosts()[..count];
        self.start_dhcp(hosts)?;
        self.write_ssh_config(hosts, &image)?;

        let mut machines = Vec::new();
        for host in hosts {
            let machine = VirtualMachine {
                host,
                switch: self.switch(),
                process: Process::new(self.name(), "qemu", host.directory()),
                image: image.clone(),
                ssh_config: self.ssh_config(),
            };
            machine.create(files)?;
            machine.power_on()?;
            machines.push(machine);
        }

        let trust_registry = format!(
            r#"echo '{{"insecure-registries": ["{}"]}}' >/etc/docker/daemon.json
            systemctl reload docker"#,
            self.registry().address()
        );
        for machine in &machines {
            machine.wait_for_boot()?;
            machine.shell(&trust_registry)?;
        }
        Ok(machines)
    }

    /// Returns the settings with which `ssh` on the switch reaches the virtual machines by name.
    pub fn ssh_config(&self) -> PathBuf {
        self.state.layout.directory().join("ssh_config")
    }

    fn write_ssh_config(&self, hosts: &[Host], image: &Path) -> Result<()> {
        let names = hosts
            .iter()
            .map(|host| format!("Host {}\nHostName {}\n", host.name(), host.address()));

        // A login takes seconds under emulation, so commands share one connection.
        let common = format!(
            "Host *\nUser root\nIdentityFile {}/key\nIdentityAgent none\n\
             StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n\
             KexAlgorithms curve25519-sha256\nConnectTimeout 60\nServerAliveInterval 30\n\
             ControlMaster auto\nControlPersist 900\nControlPath {}/%n.ssh\n",
            image.display(),
            self.state.layout.directory().display(),
        );
        Ok(fs::write(
            self.ssh_config(),
            names.collect::<String>() + &common,
        )?)
    }

    /// Starts a DHCP server on the switch, which also offers itself as the default route.
    fn start_dhcp(&self, hosts: &[Host]) -> Result<()> {
        let layout = &self.state.layout;
        let mut command = Command::new("dnsmasq");
        command
            .args(["--no-daemon", "--conf-file=/dev/null", "--leasefile-ro"])
            .args(["--port=0", "--interface=switch"])
            .arg(format!("--dhcp-range={},static", layout.switch_address()));
        for host in hosts {
            command.arg(format!("--dhcp-host={},{}", mac(host), host.address()));
        }

        Process::new(self.name(), "dhcp", &layout.directory()).start(&self.switch(), command)
    }
}

impl VirtualMachine<'_> {
    /// Returns the node name, which `ssh` accepts with [`Bed::ssh_config`].
    pub fn name(&self) -> String {
        self.host.name()
    }

    /// Runs a shell script as root, without checking its status.
    pub fn run(&self, script: &str) -> Result<Output> {
        let mut ssh = Command::new("ssh");
        ssh.arg("-F").arg(&self.ssh_config);
        ssh.args([&self.name(), script]);
        ssh.env(OWNER, self.host.bed()).stdin(Stdio::null());
        self.switch.output(&mut ssh)
    }

    /// Runs a shell script as root until a command fails, and returns its output.
    pub fn shell(&self, script: &str) -> Result<String> {
        let output = self.run(&format!("set -e; {script}"))?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(
            output.status.success(),
            "{script}: {printed}{}",
            stderr_of(&output)
        );
        Ok(printed)
    }

    /// Shuts down cleanly, and boots again.
    pub fn reboot(&self) -> Result<()> {
        // The connection may end before the command does.
        self.run("systemctl poweroff")?;
        poll_until(BOOT_TIMEOUT, "the machine is off", || {
            self.process.pid().is_none()
        })?;

        self.power_on()?;
        self.wait_for_boot()
    }

    /// Cuts the power, and boots again. Whatever the guest has not written to its disk is lost.
    pub fn cut_power(&self) -> Result<()> {
        self.process.kill()?;
        self.power_on()?;
        self.wait_for_boot()
    }

    /// Creates the disks, and replaces the host's switch port with a tap.
    fn create(&self, files: &Path) -> Result<()> {
        self.host.stop_engine()?;
        let (switch, port) = (self.switch.name(), self.host.port());
        ip(&[
            format!("-n {switch} link delete {port}"),
            format!("-n {switch} tuntap add {port} mode tap"),
            format!("-n {switch} link set {port} master switch up"),
        ])?;

        let directory = self.host.directory();
        succeed(
            Command::new("qemu-img")
                .args(["create", "-f", "qcow2", "-F", "raw", "-b"])
                .args([self.image.join("disk.img"), directory.join("disk.qcow2")]),
        )?;
        succeed(
            Command::new("mkfs.ext4")
                .arg("-d")
                .args([files, &directory.join("files.img")])
                .arg("1G"),
        )
    }

    fn power_on(&self) -> Result<()> {
        // A connection from before the boot would hang until it times out.
        let connection = self.ssh_config.with_file_name(self.name() + ".ssh");
        let _ = fs::remove_file(connection);

        let accelerator = match std::env::var_os(KVM) {
            Some(_) => "kvm",
            None => "tcg,tb-size=512",
        };
        let arguments = format!("{KERNEL_ARGUMENTS} systemd.hostname={}", self.name());
        let tap = format!(
            "tap,id=lan,ifname={},script=no,downscript=no",
            self.host.port()
        );
        let card = format!("virtio-net-pci,netdev=lan,mac={}", mac(self.host));

        let mut qemu = Command::new("qemu-system-x86_64");
        qemu.current_dir(self.host.directory())
            .args(["-accel", accelerator, "-cpu", "max", "-m", "2048"])
            .args(["-nodefaults", "-display", "none", "-serial", "stdio"])
            .arg("-kernel")
            .arg(self.image.join("kernel"))
            .arg("-initrd")
            .arg(self.image.join("initrd"))
            .args(["-append", &arguments])
            .args(["-drive", "file=disk.qcow2,if=virtio"])
            .args(["-drive", "file=files.img,if=virtio,format=raw,readonly=on"])
            .args([
                "-netdev",
                &tap,
                "-device",
                &card,
                "-device",
                "virtio-rng-pci",
            ]);
        self.process.start(&self.switch, qemu)
    }

    fn wait_for_boot(&self) -> Result<()> {
        let has_booted = || self.shell("systemctl start docker").is_ok();
        poll_until(BOOT_TIMEOUT, "the machine boots", has_booted)
            .with_context(|| self.process.log_tail(30))
    }
}

fn mac(host: &Host) -> String {
    format!("52:54:00:00:00:{:02x}", host.index())
}

/// Returns the folder of the disk image, which is built once per version of the script.
fn image() -> Result<PathBuf> {
    install("emulator")?;
    let version = &sha256_hex(IMAGE.as_bytes())[..16];
    let image = Path::new(CACHE).join(format!("machine-{version}"));

    let mut build = Command::new("sh");
    succeed(build.args(["-c", IMAGE, "machine-image.sh"]).arg(&image))?;
    Ok(image)
}

fn succeed(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    let program = command.get_program().display();
    ensure!(output.status.success(), "{program}: {}", stderr_of(&output));
    Ok(())
}
