//! Compiles the protobuf files without an external compiler.
//!
//! Each call that returns a `Document` gets the response type of its row in `src/calls.rs`.

use std::path::Path;

use tonic_prost_build::Builder;

const ROOT: &str = "proto";
const FILES: &[&str] = &["jaco/v1/jaco.proto", "jaco/internal/v1/internal.proto"];
const TEXT_FIELDS: &[&str] = &[
    "ApplyRequest.bundle",
    "ImagePiece.data",
    "PlanRequest.bundle",
    "RehearseRequest.bundle",
    "SetFileRequest.data",
];

/// Reads the sections with JSON responses as (client, rpc, response type).
macro_rules! calls {
    (
        documents { $($documents:tt)* }
        reads { $($reads:tt)* }
        streams { $($streams:tt)* }
        uploads { $($uploads:tt)* }
        exchanges { $($exchanges:tt)* }
        $($others:tt)*
    ) => {
        calls! { $($documents)* $($reads)* $($streams)* $($uploads)* $($exchanges)* }
    };
    ($(
        $(#[$doc:meta])*
        $name:ident = $client:ident :: $rpc:ident($request:ident) -> $answer:ty
            $(, since $since:expr)?;
    )*) => {
        pub(crate) const ROWS: &[(&str, &str, &str)] =
            &[$((stringify!($client), stringify!($rpc), stringify!($answer))),*];
    };
}

#[path = "src/calls.rs"]
mod calls;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed={ROOT}");
    let paths = FILES.iter().map(|file| Path::new(ROOT).join(file));
    let mut descriptors = protox::compile(paths, [ROOT])?;
    let mut builder = with_json_requests(tonic_prost_build::configure());

    let public = descriptors
        .file
        .iter_mut()
        .filter(|file| file.package() == "jaco.v1");
    for service in public.flat_map(|file| &mut file.service) {
        let service_name = service.name().to_owned();
        for method in &mut service.method {
            let call = format!("{service_name}.{}", method.name());
            // The response type of `Deploy.Get` depends on the requested kind.
            if method.output_type() != ".jaco.v1.Document" || call == "Deploy.Get" {
                continue;
            }
            let answer = answer_type(&service_name, method.name())
                .ok_or_else(|| format!("{call} has no row in src/calls.rs"))?;
            let placeholder = format!(".answers.{call}");
            let typed = format!("crate::transport::json::Json<jaco_core::{answer}>");
            builder = builder.extern_path(&placeholder, typed);
            method.output_type = Some(placeholder);
        }
    }
    builder.compile_fds(descriptors)?;
    Ok(())
}

/// Derives JSON decoders for the public messages, for the HTTP API. There, `bytes` are text.
fn with_json_requests(mut builder: Builder) -> Builder {
    let text = "#[serde(deserialize_with = \"crate::transport::json_calls::text_as_bytes\")] \
                #[schemars(with = \"String\")]";
    for field in TEXT_FIELDS {
        builder = builder.field_attribute(format!(".jaco.v1.{field}"), text);
    }

    builder.message_attribute(
        ".jaco.v1",
        "#[derive(serde::Deserialize, schemars::JsonSchema)] \
         #[serde(default, deny_unknown_fields)]",
    )
}

fn answer_type(service: &str, method: &str) -> Option<&'static str> {
    calls::ROWS.iter().find_map(|(client, rpc, answer)| {
        let is_method = rpc.replace('_', "").eq_ignore_ascii_case(method);
        (is_method && client.strip_suffix("Client") == Some(service)).then_some(*answer)
    })
}
