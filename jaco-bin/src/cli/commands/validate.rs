//! `validate`: everything that can be said about the files without a cluster.

use std::collections::BTreeSet;
use std::path::Path;

use jaco_core::manifest::output::ValidateOutput;
use jaco_core::manifest::{Builds, KeyClass};

use crate::cli::args::Validate;
use crate::cli::printer::{Printer, row, table, upper};
use crate::cli::{Context, Failure, diagnostics, files};

pub(in crate::cli) fn run(context: &Context, args: &Validate) -> Result<(), Failure> {
    let manifests = files::read_what_is_there(args.jaco.as_deref(), &args.files.compose)?;
    let resolved = manifests.resolve(&args.files.profiles, args.strict, Builds::Assumed);
    let printer = context.printer;
    // The table tells of ignored keys.
    let ignored = resolved
        .keys
        .iter()
        .filter(|key| key.class == KeyClass::Ignored);
    let ignored: BTreeSet<&str> = ignored.map(|key| &*key.path).collect();
    for notice in resolved
        .notices
        .iter()
        .filter(|it| args.print || !ignored.contains(&*it.path))
    {
        printer.note(&format!("notice: {notice}"));
    }
    if let (true, Some(document)) = (args.print, &resolved.document) {
        return print_document(printer, &document.printed());
    }
    let report = resolved.report.clone();
    let output = ValidateOutput::from(resolved);
    if !report.is_empty() {
        eprintln!(
            "{}",
            diagnostics::render(&report, &manifests, printer.color())
        );
        if args.jaco.is_none() && !Path::new(files::JACO).exists() {
            printer.note("There is no jaco.yaml. `jaco init` writes one, which may settle this.");
        }
    }
    if !(args.print && printer.is_table()) {
        printer.document(&output, render)?;
    }
    if output.valid {
        Ok(())
    } else {
        Err(Failure::Manifests(report))
    }
}

/// The resolved document; YAML unless JSON was asked for.
fn print_document(printer: Printer, document: &serde_json::Value) -> Result<(), Failure> {
    let yaml = serde_saphyr::to_string(document).map_err(jaco_core::error::Error::internal)?;
    printer.document(document, |_| yaml)
}

fn render(output: &ValidateOutput) -> String {
    if !output.valid {
        // The mistakes are what counts, and must not scroll away.
        return String::new();
    }
    let rows = output.keys.iter().map(|key| {
        let note = key.note.clone().unwrap_or_default();
        row![key.path, upper(&key.class), note]
    });
    let keys = table(&["KEY", "CLASS", "NOTE"], rows);
    let ignored = output
        .keys
        .iter()
        .filter(|key| key.class == KeyClass::Ignored)
        .count();
    format!(
        "{keys}\n{}valid: {} keys, {ignored} ignored\n",
        host_access(output),
        output.keys.len()
    )
}

/// What the services ask of their hosts, and so of the token that applies them.
fn host_access(output: &ValidateOutput) -> String {
    let rows = output.host_access.iter().flat_map(|asked| {
        asked.demands.iter().map(|demand| {
            let right = format!("a token with --allow-{}", demand.class.as_str());
            let key = format!("{}: {}", demand.key, demand.value);
            row![asked.service, upper(&demand.class), key, right]
        })
    });
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() {
        String::new()
    } else {
        table(&["SERVICE", "ACCESS", "SETTING", "NEEDS"], rows) + "\n"
    }
}
