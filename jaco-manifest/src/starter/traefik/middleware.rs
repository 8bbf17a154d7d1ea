//! Converts the middlewares that labels define.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::json;

use super::values::{is_true, local_name, names};
use crate::starter::keys::{ProxySetting, REQUEST_HEADERS, RESPONSE_HEADERS};
use crate::starter::logins::LoginSecrets;
use crate::starter::service::{Label, StarterService};

/// Middlewares without an equivalent that can be dropped without exposing anything more.
const HARMLESS: [&str; 5] = [
    "circuitbreaker",
    "contenttype",
    "errors",
    "inflightreq",
    "retry",
];
/// The options of `headers` that switch on a response header with a fixed value.
const SWITCHES: [(&str, &str, &str); 3] = [
    ("browserxssfilter", "X-XSS-Protection", "1; mode=block"),
    ("contenttypenosniff", "X-Content-Type-Options", "nosniff"),
    ("framedeny", "X-Frame-Options", "DENY"),
];
/// The options of `headers` that hold the value of a response header. They override `SWITCHES`.
const VALUES: [(&str, &str); 7] = [
    ("contentsecuritypolicy", "Content-Security-Policy"),
    (
        "contentsecuritypolicyreportonly",
        "Content-Security-Policy-Report-Only",
    ),
    ("custombrowserxssvalue", "X-XSS-Protection"),
    ("customframeoptionsvalue", "X-Frame-Options"),
    ("featurepolicy", "Feature-Policy"),
    ("permissionspolicy", "Permissions-Policy"),
    ("referrerpolicy", "Referrer-Policy"),
];
/// Maximum number of middlewares and settings of a router. It also ends chains that form a cycle.
const MAX_STEPS: usize = 256;

/// One effect of a middleware on a request.
pub(super) enum Effect<'a> {
    Set(ProxySetting),
    Chain(&'a str),
    StripPrefix(&'a str),
    RedirectToHttps,
    RedirectRegex {
        regex: &'a str,
        replacement: &'a str,
        is_permanent: bool,
    },
}

/// The steps of each middleware, by lower-case name.
pub(super) struct Middlewares<'a>(BTreeMap<String, Vec<Effect<'a>>>);

/// The labels of one middleware.
#[derive(Default)]
struct Definition<'a> {
    name: String,
    kind: String,
    /// The options that have not been converted yet, by lower-case name.
    options: BTreeMap<String, Label<'a>>,
    /// Set if two labels contradict each other, in which case Traefik disables the routers.
    is_ambiguous: bool,
}

impl<'a> Middlewares<'a> {
    pub(super) fn new(services: &[StarterService<'a>], logins: &mut LoginSecrets<'_>) -> Self {
        let mut definitions: BTreeMap<String, Definition<'a>> = BTreeMap::new();
        let labels = services.iter();
        for (key, label) in labels.flat_map(|it| it.labels_below("traefik.http.middlewares.")) {
            let mut parts = key.splitn(3, '.').map(str::to_owned);
            let [name, kind, option] = [(); 3].map(|()| parts.next().unwrap_or_default());
            let new = Definition {
                name: name.clone(),
                kind: kind.clone(),
                ..Definition::default()
            };
            let definition = definitions.entry(name).or_insert(new);
            let previous = definition.options.insert(option, label);
            definition.is_ambiguous |=
                definition.kind != kind || previous.is_some_and(|it| it.text != label.text);
        }
        let converted = definitions.into_iter().map(|(name, mut definition)| {
            let steps = definition.convert(services, logins);
            let what = format!("middleware `{name:.100}` ({:.30})", definition.kind);
            let steps =
                steps.unwrap_or_else(|| vec![Effect::Set(ProxySetting::unconvertible(&what))]);
            (name, steps)
        });
        Self(converted.collect())
    }

    /// Returns the steps of the named middlewares in order, and the setting for the first one
    /// that cannot be expanded.
    pub(super) fn expand(&self, list: Vec<&'a str>) -> (Vec<&Effect<'a>>, Option<ProxySetting>) {
        let (mut steps, mut count) = (Vec::new(), 0);
        let mut pending: Vec<&str> = list.into_iter().rev().collect();
        while let Some(name) = pending.pop() {
            let key = local_name(name).to_ascii_lowercase();
            let found = match self.0.get(&key) {
                Some(found) => found.as_slice(),
                None if is_https_redirect(&key) => &[Effect::RedirectToHttps],
                None => {
                    let what = format!("middleware `{name:.100}` (defined elsewhere)");
                    return (steps, Some(ProxySetting::unconvertible(&what)));
                }
            };
            count += 1 + found.len();
            if count > MAX_STEPS {
                let reason = format!("its middlewares have more than {MAX_STEPS} settings");
                return (steps, Some(ProxySetting::Unconvertible(reason)));
            }
            for step in found {
                if let Effect::Chain(list) = step {
                    pending.extend(names(Some(list)).rev());
                }
                steps.push(step);
            }
        }
        (steps, None)
    }
}

impl<'a> Definition<'a> {
    /// Returns `None` if the middleware may restrict access in a way that no key can express.
    fn convert(
        &mut self,
        services: &[StarterService<'a>],
        logins: &mut LoginSecrets<'_>,
    ) -> Option<Vec<Effect<'a>>> {
        // A middleware without options is written as `compress=true`.
        self.take("");
        let set = |settings: Vec<ProxySetting>| settings.into_iter().map(Effect::Set).collect();
        let mut steps: Vec<Effect<'a>> = match self.kind.clone().as_str() {
            _ if self.is_ambiguous => return None,
            "basicauth" => set(self.basic_auth(services, logins)?),
            "forwardauth" => set(vec![self.forward_auth(services)?]),
            "ipallowlist" | "ipwhitelist" => set(vec![self.allow()?]),
            "headers" => set(self.headers()?),
            "ratelimit" => set(self.rate_limit().into_iter().collect()),
            "buffering" => set(self.max_body().into_iter().collect()),
            // The ingress compresses by default.
            "compress" => Vec::new(),
            "chain" => vec![Effect::Chain(self.take("middlewares")?)],
            "stripprefix" => vec![Effect::StripPrefix(self.take("prefixes")?)],
            "redirectscheme" => {
                self.take("permanent");
                self.take("scheme").filter(|scheme| *scheme == "https")?;
                vec![Effect::RedirectToHttps]
            }
            "redirectregex" => vec![Effect::RedirectRegex {
                regex: self.take("regex")?,
                replacement: self.take("replacement")?,
                is_permanent: self.is_on("permanent"),
            }],
            kind if HARMLESS.contains(&kind) => return Some(set(vec![self.dropped("")])),
            _ => return None,
        };
        steps.extend(self.options.keys().map(|it| Effect::Set(self.dropped(it))));
        Some(steps)
    }

    fn basic_auth(
        &mut self,
        services: &[StarterService<'a>],
        logins: &mut LoginSecrets<'_>,
    ) -> Option<Vec<ProxySetting>> {
        let realm = self.take("realm").unwrap_or_default();
        let login = match (self.take("users"), self.take("usersfile")) {
            (users, None) => logins.with_users(&self.name, &Vec::from_iter(names(users)), realm),
            (None, Some(file)) => {
                let mut proxies = services
                    .iter()
                    .filter(|service| service.image_name() == "traefik");
                let path = proxies.find_map(|proxy| proxy.host_path(file))?;
                logins.with_file(&self.name, &path, realm)
            }
            (Some(_), Some(_)) => return None,
        };
        let mut settings = vec![login];
        if self.is_on("removeheader") {
            settings.push(ProxySetting::header(REQUEST_HEADERS, "Authorization", "")?);
        }
        self.options.is_empty().then_some(settings)
    }

    fn forward_auth(&mut self, services: &[StarterService<'a>]) -> Option<ProxySetting> {
        // This trusts only the headers that the entry point has already accepted.
        self.take("trustforwardheader");
        let headers = Vec::from_iter(names(self.take("authresponseheaders")));
        let setting = ProxySetting::forward_auth(self.take("address")?, &headers, services);
        setting.filter(|_| self.options.keys().all(|it| it == "maxresponsebodysize"))
    }

    fn allow(&mut self) -> Option<ProxySetting> {
        let ranges = Vec::from_iter(names(self.take("sourcerange")));
        let is_range = |range: &&str| {
            let address = range.split_once('/').map_or(*range, |(address, _)| address);
            address.parse::<IpAddr>().is_ok()
        };
        let is_exact = self.options.keys().all(|it| it == "rejectstatuscode");
        let is_valid = !ranges.is_empty() && ranges.iter().all(is_range);
        ProxySetting::key("allow", &json!(ranges)).filter(|_| is_exact && is_valid)
    }

    fn headers(&mut self) -> Option<Vec<ProxySetting>> {
        let mut response = Vec::from_iter(self.hsts().map(|it| ("Strict-Transport-Security", it)));
        for (option, name) in VALUES {
            let value = self.take(option).filter(|value| !value.is_empty());
            response.extend(value.map(|value| (name, value.to_owned())));
        }
        for (option, name, value) in SWITCHES {
            response.extend(self.is_on(option).then(|| (name, value.to_owned())));
        }
        let custom = self.take_below("customresponseheaders.").into_iter();
        response.extend(custom.map(|it| (it.key, it.text.to_owned())));
        let response = response.iter().map(|(name, value)| {
            ProxySetting::header(RESPONSE_HEADERS, name, value)
                .unwrap_or_else(|| self.dropped(name))
        });
        let mut settings: Vec<ProxySetting> = response.collect();
        for Label { key, text } in self.take_below("customrequestheaders.") {
            // The ingress sets this header itself.
            if !(key.eq_ignore_ascii_case("x-forwarded-proto") && text == "https") {
                settings.push(ProxySetting::header(REQUEST_HEADERS, key, text)?);
            }
        }
        settings.extend(self.cors());

        // The ingress redirects to HTTPS by default.
        self.take("sslredirect");
        let mut options = self.options.keys();
        (!options.any(|it| it.starts_with("allowedhosts"))).then_some(settings)
    }

    fn cors(&mut self) -> Option<ProxySetting> {
        let origins = Vec::from_iter(names(Some(self.take("accesscontrolalloworiginlist")?)));
        let mut list = |option: &str| Vec::from_iter(names(self.take(option)));
        // Traefik allows only simple requests unless it lists others, whereas an empty list here
        // allows all.
        let or = |listed: Vec<&'a str>, simple: &'a str| {
            if listed.is_empty() {
                vec![simple]
            } else {
                listed
            }
        };

        let mut cors = json!({
            "origins": origins,
            "methods": or(list("accesscontrolallowmethods"), "GET"),
            "headers": or(list("accesscontrolallowheaders"), "Accept"),
            "expose": list("accesscontrolexposeheaders"),
            "credentials": self.is_on("accesscontrolallowcredentials"),
        });
        if let Some(seconds) = self.take("accesscontrolmaxage").filter(|age| *age != "0") {
            cors["max_age"] = json!(format!("{seconds}s"));
        }

        self.take("addvaryheader");
        Some(ProxySetting::key("cors", &cors).unwrap_or_else(|| self.dropped("accesscontrol*")))
    }

    fn hsts(&mut self) -> Option<String> {
        self.take("forcestsheader");
        let flags = [
            ("stsincludesubdomains", "; includeSubDomains"),
            ("stspreload", "; preload"),
        ];
        let flags = flags.map(|(option, text)| if self.is_on(option) { text } else { "" });
        let seconds = self.take("stsseconds").filter(|seconds| *seconds != "0")?;
        Some(format!("max-age={seconds}{}", flags.concat()))
    }

    fn rate_limit(&mut self) -> Option<ProxySetting> {
        let (period, burst) = (self.take("period"), self.take("burst"));
        let average = self.take("average").filter(|average| *average != "0")?;
        let rate = match period.unwrap_or("1s") {
            period @ ("1s" | "1m" | "1h") => format!("{average}/{}", &period[1..]),
            seconds if seconds.parse::<u32>().is_ok() => format!("{average}/{seconds}s"),
            period => format!("{average}/{period}"),
        };
        let burst = burst.and_then(|it| it.parse::<u32>().ok()).unwrap_or(1);
        let setting =
            ProxySetting::key("rate_limit", &json!({"rate": rate, "burst": burst.max(1)}));
        // A limit by another criterion would be wrong per client address.
        let setting = setting.filter(|_| self.options.is_empty());
        Some(setting.unwrap_or_else(|| self.dropped("")))
    }

    fn max_body(&mut self) -> Option<ProxySetting> {
        let option = "maxrequestbodybytes";
        let bytes = self.take(option).filter(|bytes| *bytes != "0")?;
        let bytes = bytes.parse::<u64>().ok();
        let setting = bytes.and_then(|bytes| ProxySetting::key("max_body", &json!(bytes)));
        Some(setting.unwrap_or_else(|| self.dropped(option)))
    }

    fn take(&mut self, option: &str) -> Option<&'a str> {
        self.options.remove(option).map(|label| label.text)
    }

    fn is_on(&mut self, option: &str) -> bool {
        self.take(option).is_some_and(is_true)
    }

    /// Removes the options that start with `prefix`, and returns them without it.
    fn take_below(&mut self, prefix: &str) -> Vec<Label<'a>> {
        let below = self
            .options
            .extract_if(.., |key, _| key.starts_with(prefix));
        let below = below.map(|(key, label)| label.suffix(key.len() - prefix.len()));
        below.collect()
    }

    fn dropped(&self, option: &str) -> ProxySetting {
        let name = format!("{}.{}.{option}", self.name, self.kind);
        ProxySetting::dropped(name.trim_end_matches('.'))
    }
}

/// Returns true for the names that Traefik's guides use for the HTTPS redirect middleware.
fn is_https_redirect(name: &str) -> bool {
    let name = name.trim_end_matches("@file");
    matches!(
        name,
        "https-redirect" | "redirect-to-https" | "redirect-https"
    )
}
