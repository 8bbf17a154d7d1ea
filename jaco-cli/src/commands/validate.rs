//! `jaco validate`: runs all checks of the manifests that need no cluster.

use std::collections::BTreeSet;
use std::path::Path;

use jaco_client::project;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::output::ValidateOutput;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::manifest::{Builds, KeyClass};

use super::project_path::require_manifest;
use crate::args::Validate;
use crate::printer::{Printer, row, table, upper};
use crate::{Context, Failure, diagnostics, git};

pub(crate) async fn run(context: &Context, args: &Validate) -> Result<(), Failure> {
    if let Some(path) = &args.project {
        require_manifest(path)?;
    }

    let jaco = args.project.as_deref().or(args.jaco.as_deref());
    let mut manifests = project::read_or_default(
        jaco,
        &args.files.compose,
        context.environment.as_deref(),
        args.strict,
    )?;
    manifests.inputs_mut().is_offline = true;
    manifests.inputs_mut().commit = git::commit_id(&manifests.directory()).await?;

    let resolved = manifests.resolve(&args.files.profiles, args.strict, Builds::Assumed);
    let printer = context.printer;

    // The table already lists ignored keys.
    let ignored: BTreeSet<&str> = resolved
        .keys
        .iter()
        .filter(|key| key.class == KeyClass::Ignored)
        .map(|key| &*key.path)
        .collect();
    for notice in resolved
        .notices
        .iter()
        .filter(|notice| args.print || !ignored.contains(&*notice.path))
    {
        printer.notice(&notice.into());
    }

    for notice in resolved
        .spec
        .iter()
        .flat_map(DeploymentSpec::client_address_notices)
    {
        printer.notice(&notice);
    }

    if args.print
        && let Some(document) = &resolved.document
    {
        return print_document(printer, &document.printed());
    }

    if args.print && resolved.report.is_empty() {
        let message = "--print needs values from the cluster or from commands, which `jaco \
                       validate` does not read; use `jaco plan`";
        return Err(Error::new(ErrorCode::ValidationFailed, message).into());
    }

    let report = resolved.report.clone();
    let output = ValidateOutput::from(resolved);
    if !report.is_empty() {
        eprintln!(
            "{}",
            diagnostics::render(&report, &manifests, printer.color())
        );
        if jaco.is_none() && !Path::new(project::JACO).exists() {
            printer.note(
                "No jaco.yaml found. Run `jaco init` to create one, which may fix these errors.",
            );
        }
    }

    if !(args.print && printer.is_table()) {
        printer.document(&output, |output| render(output, args.all))?;
    }
    if output.valid {
        Ok(())
    } else {
        Err(Failure::Manifests(report))
    }
}

/// Prints the resolved document as YAML, or as JSON if requested.
fn print_document(printer: Printer, document: &serde_json::Value) -> Result<(), Failure> {
    let yaml = serde_saphyr::to_string(document).map_err(Error::internal)?;
    printer.document(document, |_| yaml)
}

fn render(output: &ValidateOutput, lists_all: bool) -> String {
    if !output.valid {
        // Omit the table, so that the errors do not scroll out of view.
        return String::new();
    }

    let rows: Vec<_> = output
        .keys
        .iter()
        .filter(|key| lists_all || key.class != KeyClass::Honoured)
        .map(|key| {
            row![
                key.path,
                upper(&key.class),
                key.note.clone().unwrap_or_default()
            ]
        })
        .collect();
    let keys = if rows.is_empty() {
        String::new()
    } else {
        table(&["KEY", "CLASS", "NOTE"], rows) + "\n"
    };

    let ignored = output
        .keys
        .iter()
        .filter(|key| key.class == KeyClass::Ignored)
        .count();
    format!(
        "{keys}{}valid: {} keys, {ignored} ignored\n",
        host_access(output),
        output.keys.len()
    )
}

/// Formats the host access that each service requests and the token flag that it requires.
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
