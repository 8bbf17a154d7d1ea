//! Parsers for arguments that several commands share: targets and times.

use std::fmt;

use jaco_client::{GetQuery, project};
use jaco_core::deployments::losses::check_project_name;
use jaco_core::deployments::view::deployment::DeploymentDetail;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::time::Timestamp;
use jaco_core::typed_time::TypedTime;
use jiff::tz::TimeZone;

use crate::clock::now;
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// A deployment, or one of its services.
#[derive(Clone, Debug, Default)]
pub(super) struct CommandTarget {
    /// For `jaco logs`, this can also be a replica id.
    pub(super) deployment: String,
    /// Empty for the entire deployment.
    pub(super) service: String,
    /// Set if the name is also that of a service of the current folder's deployment.
    pub(super) shadowed_service: Option<String>,
}

impl CommandTarget {
    /// Resolves an argument. Next to a `jaco.yaml`, no argument means its deployment, and a single
    /// name can be one of its services. A deployment of that name takes precedence.
    pub(super) async fn resolve(context: &Context, text: Option<&str>) -> Result<Self, Failure> {
        let Some(text) = text else {
            return Ok(Self::split(&deployment_or_local(context, None).await?));
        };
        let Some(service) = local_service(context, text).await? else {
            check_environment(context, text)?;
            return Ok(Self::split(text));
        };

        if context.environment.is_some() && local_deployment(context)?.as_deref() != Some(text) {
            return Ok(Self::split(&service));
        }
        if find_deployment(context, text).await?.is_none() {
            return Ok(Self::split(&service));
        }
        let is_local = local_deployment(context)?.as_deref() == Some(text);
        Ok(Self {
            shadowed_service: (!is_local).then_some(service),
            ..Self::split(text)
        })
    }

    /// Resolves an argument like [`Self::resolve`] for a command that changes its target, and so
    /// must not guess.
    pub(super) async fn resolve_exactly(
        context: &Context,
        text: Option<&str>,
    ) -> Result<Self, Failure> {
        // `shop/$SERVICE` with an empty variable must not select every service.
        if let Some(name) = text.and_then(|text| text.strip_suffix('/'))
            && local_service(context, name).await?.is_none()
        {
            let message = format!("\"{name}/\" names no service; write {name} for all of them");
            return Err(invalid("target", message));
        }

        let target = Self::resolve(context, text).await?;
        let Some(service) = &target.shadowed_service else {
            return Ok(target);
        };

        let name = &target.deployment;
        let message = format!(
            "\"{name}\" is both a deployment and a service of ./jaco.yaml; write {name}/ or \
             {service}"
        );
        Err(invalid("target", message))
    }

    pub(super) fn split(text: &str) -> Self {
        let (deployment, service) = text.split_once('/').unwrap_or((text, ""));

        Self {
            deployment: deployment.to_owned(),
            service: service.to_owned(),
            shadowed_service: None,
        }
    }
}

impl fmt::Display for CommandTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.service.as_str() {
            "" => f.write_str(&self.deployment),
            service => write!(f, "{}/{service}", self.deployment),
        }
    }
}

/// Splits `<deployment>` or `<deployment>/<name>`. A missing part is empty.
pub(super) fn target(text: Option<&str>) -> (String, String) {
    let split = CommandTarget::split(text.unwrap_or_default());

    (split.deployment, split.service)
}

/// Returns the deployment that an argument names, or else that of `./jaco.yaml`.
pub(super) async fn deployment_or_local(
    context: &Context,
    name: Option<String>,
) -> Result<String, Failure> {
    if let Some(name) = name {
        check_environment(context, &name)?;
        return Ok(name);
    }

    let local = local_deployment(context)?.ok_or_else(|| {
        let message = "name a deployment, or run the command in a folder with a valid jaco.yaml";
        invalid("deployment", message.to_owned())
    })?;
    check_same_project(context, &local).await?;
    Ok(local)
}

/// Checks that docker compose would not take the current folder for another project than `local`.
async fn check_same_project(context: &Context, local: &str) -> Result<(), Failure> {
    project::check_folder(project::JACO.as_ref())?;

    // An environment has a deployment and variables of its own.
    if context.environment.is_none()
        && let Some(name) = project::chosen_project()
        && let Some(running) = find_deployment(context, local).await?
    {
        check_project_name(local, running.compose["name"].as_str(), &name)?;
    }
    Ok(())
}

/// Returns the deployment to which a list is limited: the named one, or that of `--env`.
pub(super) fn list_filter(
    context: &Context,
    name: Option<String>,
) -> Result<Option<String>, Failure> {
    match name {
        Some(name) => check_environment(context, &name).map(|()| Some(name)),
        None => deployment_of_environment(context),
    }
}

/// Resolves an argument into a deployment and one of its volumes, which is empty for all of them.
/// A single name follows the same rule as in [`CommandTarget::resolve`].
pub(super) async fn volumes(
    context: &Context,
    text: Option<&str>,
) -> Result<(String, String), Failure> {
    if let Some(name) = text
        && let Some(local) = owner_of_local_volume(context, name).await?
        && (context.environment.is_some() || find_deployment(context, name).await?.is_none())
    {
        check_same_project(context, &local).await?;
        return Ok((local, name.to_owned()));
    }

    let text = deployment_or_local(context, text.map(str::to_owned)).await?;
    Ok(target(Some(&text)))
}

/// Resolves an argument like [`volumes`] for a command that replaces data, and so must not guess.
pub(super) async fn volumes_exactly(
    context: &Context,
    text: &str,
) -> Result<(String, String), Failure> {
    let (deployment, volume) = volumes(context, Some(text)).await?;

    if volume.is_empty()
        && let Some(local) = owner_of_local_volume(context, text).await?
    {
        let message = format!(
            "\"{text}\" is both a deployment and a volume of ./jaco.yaml; write {text}/ or \
             {local}/{text}"
        );
        return Err(invalid("target", message));
    }
    Ok((deployment, volume))
}

/// Returns the deployment of `./jaco.yaml` if it has a volume of this name.
async fn owner_of_local_volume(context: &Context, name: &str) -> Result<Option<String>, Failure> {
    let Some(local) =
        local_deployment(context)?.filter(|local| local != name && !name.contains('/'))
    else {
        return Ok(None);
    };

    let deployment = find_deployment(context, &local).await?;
    let has_volume = deployment.is_some_and(|detail| detail.compose["volumes"].get(name).is_some());
    Ok(has_volume.then_some(local))
}

/// Returns the deployment that `--env` selects.
pub(super) fn deployment_of_environment(context: &Context) -> Result<Option<String>, Failure> {
    let environment = context.environment.as_deref();

    Ok(environment
        .map(project::deployment_of_environment)
        .transpose()?)
}

/// Returns the deployment of the current folder, in the selected environment.
pub(super) fn local_deployment(context: &Context) -> Result<Option<String>, Failure> {
    Ok(deployment_of_environment(context)?.or_else(project::local_deployment))
}

/// Rejects a target outside the selected environment: `jaco stop shop --env staging` must not stop
/// production.
fn check_environment(context: &Context, target: &str) -> Result<(), Failure> {
    match deployment_of_environment(context)? {
        Some(selected) if selected != CommandTarget::split(target).deployment => {
            let message = format!(
                "--env selects \"{selected}\", but \"{target}\" is neither that deployment nor one \
                 of its services"
            );
            Err(invalid("--env", message))
        }
        _ => Ok(()),
    }
}

/// Resolves the target of a command that needs a container: a service of the current folder becomes
/// `<deployment>/<service>`, and anything else is returned unchanged.
pub(super) async fn container(context: &Context, text: &str) -> Result<String, Failure> {
    let service = local_service(context, text).await?;
    let target = service.unwrap_or_else(|| text.to_owned());

    check_environment(context, &target)?;
    Ok(target)
}

/// Returns `<deployment>/<name>` if the deployment of `./jaco.yaml` has a service of this name.
async fn local_service(context: &Context, name: &str) -> Result<Option<String>, Failure> {
    if name.contains('/') {
        return Ok(None);
    }
    let Some(local) = local_deployment(context)? else {
        return Ok(None);
    };
    let Some(deployment) = find_deployment(context, &local).await? else {
        return Ok(None);
    };

    let is_service = deployment
        .services
        .iter()
        .any(|row| row.service.as_str() == name);
    if !is_service {
        return Ok(None);
    }

    check_same_project(context, &local).await?;
    Ok(Some(format!("{local}/{name}")))
}

/// Returns a deployment, or `None` if it does not exist or the caller may not read it.
pub(super) async fn find_deployment(
    context: &Context,
    name: &str,
) -> Result<Option<DeploymentDetail>, Failure> {
    let client = client(&context.global)?;

    match with_retries(|| client.get_deployment(GetQuery::named(name))).await {
        Ok(deployment) => Ok(Some(deployment)),
        Err(Failure::Error(error))
            if matches!(
                error.code,
                ErrorCode::DeploymentNotFound | ErrorCode::PermissionDenied
            ) =>
        {
            Ok(None)
        }
        Err(failure) => Err(failure),
    }
}

/// The values of `--since` and `--until`.
pub(super) struct TimeFlags {
    pub(super) since: Option<Timestamp>,
    pub(super) until: Option<Timestamp>,
}

impl TimeFlags {
    /// Parses both flags. A day starts the range with its first instant, and ends it with its last.
    pub(super) fn parse(since: Option<&str>, until: Option<&str>) -> Result<Self, Failure> {
        let since = time("since", since)?.map(|time| time.first);
        let until = time("until", until)?.map(|time| time.last);
        if let Some((since, until)) = since.zip(until).filter(|(since, until)| since > until) {
            let message = format!("--until ({until}) is before --since ({since})");
            return Err(invalid("until", message));
        }
        Ok(Self { since, until })
    }
}

/// Converts a `--since` value to the text of a request.
pub(super) fn since_argument(text: Option<&str>) -> Result<String, Failure> {
    Ok(time_field(TimeFlags::parse(text, None)?.since))
}

/// Formats a time for a request: RFC 3339, or an empty string for `None`.
pub(super) fn time_field(time: Option<Timestamp>) -> String {
    time.map(|time| time.to_string()).unwrap_or_default()
}

/// Parses the value of a flag that takes a time.
pub(super) fn time(flag: &str, text: Option<&str>) -> Result<Option<TypedTime>, Failure> {
    let parse = |text| {
        TypedTime::parse(text, now(), TimeZone::system()).ok_or_else(|| {
            let message = format!(
                "--{flag}: expected an age, a date or a time, such as 10m, 2026-03-01 or \
                 \"yesterday 14:30\", got \"{text}\""
            );
            invalid(flag, message)
        })
    };
    text.map(parse).transpose()
}

fn invalid(flag: &str, message: String) -> Failure {
    let error = Error::new(ErrorCode::ValidationFailed, message);
    error.with("field", flag).into()
}
