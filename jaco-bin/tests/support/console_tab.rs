//! The console in Chromium, operated by keyboard. `JACO_SCREENSHOTS=<folder>` saves each checked
//! page at both widths and in both color schemes.

use std::path::Path;

use anyhow::ensure;
use base64::prelude::{BASE64_STANDARD, Engine};
use jaco_testkit::bed::{Bed, SOON, poll_ok};
use serde_json::json;
use tempfile::TempDir;

use super::browser::Browser;

const AXE_PACKAGE: &str = "axe-core@4.14.2";
const SERIOUS_FINDINGS: &str = "axe.run().then(({violations}) => violations
    .filter(({impact}) => ['serious', 'critical'].includes(impact))
    .flatMap(({id, nodes}) => nodes.map((node) => [id, node.html, node.failureSummary])))";

/// A browser tab with the console.
pub struct ConsoleTab {
    pub browser: Browser,
    /// The script of axe-core, which checks accessibility.
    axe: String,
}

impl ConsoleTab {
    pub fn start(bed: &Bed) -> Self {
        Self {
            browser: Browser::start(bed),
            axe: download_axe(),
        }
    }

    pub fn open(&mut self, page: &str) {
        self.browser
            .evaluate(&format!("location.hash = '#/{page}'"));
    }

    pub fn wait_until(&mut self, condition: &str) {
        poll_ok(SOON, condition, || {
            let is_met = self.browser.evaluate(condition) == true;
            ensure!(is_met, self.browser.evaluate("document.body?.innerText"));
            Ok(())
        })
        .unwrap();
    }

    pub fn shows(&mut self, text: &str) {
        self.wait_until(&format!("document.body?.innerText.includes({text:?})"));
    }

    pub fn press(&mut self, key: char) {
        let name = if key == '\t' { "Tab" } else { "Enter" };
        let code = u32::from(key);

        for kind in ["keyDown", "keyUp"] {
            let event =
                json!({"type": kind, "key": name, "text": key, "windowsVirtualKeyCode": code});
            self.browser.call("Input.dispatchKeyEvent", event);
        }
    }

    /// Waits for a text in the first element that matches `selector`.
    pub fn shows_in(&mut self, selector: &str, text: &str) {
        self.wait_until(&format!(
            "document.querySelector({selector:?})?.innerText.includes({text:?})"
        ));
    }

    /// Waits for a control with this label or text, and presses Tab until it has the focus.
    pub fn focus(&mut self, label: &str) {
        let has_label = format!("((node) => [node.ariaLabel, node.innerText].includes({label:?}))");
        self.wait_until(&format!(
            "[...(document.querySelector('dialog[open]') ?? document)
                .querySelectorAll('a, button, input, summary')]
                .filter((node) => node.checkVisibility()).some({has_label})"
        ));

        for _ in 0..200 {
            if self
                .browser
                .evaluate(&format!("{has_label}(document.activeElement)"))
                == true
            {
                return;
            }
            self.press('\t');
        }
        panic!("the keyboard cannot reach {label}");
    }

    pub fn activate(&mut self, label: &str) {
        self.focus(label);
        self.press('\r');
    }

    /// Activates a button, and then its namesake in the dialog.
    pub fn confirm(&mut self, label: &str) {
        self.activate(label);
        self.wait_until("document.activeElement?.innerText === 'Cancel'");
        self.activate(label);
    }

    /// Shows the plan of a dialog with fields, and confirms it.
    pub fn submit(&mut self, label: &str) {
        self.activate("Show plan");
        self.activate(label);
    }

    /// Presses a letter together with Ctrl.
    pub fn press_control(&mut self, letter: char) {
        let code = u32::from(letter.to_ascii_uppercase());

        for kind in ["keyDown", "keyUp"] {
            let event =
                json!({"type": kind, "key": letter, "modifiers": 2, "windowsVirtualKeyCode": code});
            self.browser.call("Input.dispatchKeyEvent", event);
        }
    }

    /// Types a line into the terminal.
    pub fn enter(&mut self, line: &str) {
        self.insert(line);
        self.press('\r');
    }

    /// Opens the terminal of a replica, and waits for its prompt.
    pub fn open_shell(&mut self, replica: &str) {
        self.open(&format!("terminal/{replica}"));
        self.activate("Open a shell");
        self.shows_in("#terminal", "#");
    }

    pub fn insert(&mut self, text: &str) {
        self.browser.call("Input.insertText", json!({"text": text}));
    }

    /// Checks that the page fits each width and is accessible, and that no text is an element.
    pub fn check_layout(&mut self, name: &str) {
        self.browser
            .evaluate(&format!("if (!window.axe) {{ {}\n}} null", self.axe));

        for (width, scheme) in [
            (390, "light"),
            (390, "dark"),
            (1280, "dark"),
            (1280, "light"),
        ] {
            let size =
                json!({"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false});
            let media = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
            self.browser
                .call("Emulation.setDeviceMetricsOverride", size);
            self.browser.call("Emulation.setEmulatedMedia", media);

            if let Some(folder) = std::env::var_os("JACO_SCREENSHOTS") {
                let options = json!({"captureBeyondViewport": true});
                let picture = self.browser.call("Page.captureScreenshot", options);
                let bytes = BASE64_STANDARD.decode(picture["data"].as_str().unwrap());
                let path = Path::new(&folder).join(format!("{name}-{width}-{scheme}.png"));
                std::fs::write(path, bytes.unwrap()).unwrap();
            }

            self.wait_until(&format!("document.documentElement.scrollWidth <= {width}"));
            self.wait_until("!document.querySelector('img, iframe')");
            let findings = self.browser.evaluate(SERIOUS_FINDINGS);
            assert_eq!(findings, json!([]), "{name} at {width} pixels, {scheme}");
        }
    }
}

fn download_axe() -> String {
    let folder = TempDir::with_prefix("jaco-axe-").unwrap();
    super::npm_install(AXE_PACKAGE, folder.path());

    std::fs::read_to_string(folder.path().join("node_modules/axe-core/axe.min.js")).unwrap()
}
