//! The other paths that an application may take a request's path for.
//!
//! Frameworks decode `%61`, ignore case, merge slashes and drop `;parameters` before they route.
//! `//Admin;x` would then reach the handler of `/admin` through the route for `/`.

use percent_encoding::percent_decode_str;

/// Returns `path` in lower case with those liberties taken: once with its dot segments as they are,
/// and once with them resolved.
pub fn readings(path: &str) -> [String; 2] {
    let decoded = percent_decode_str(path).decode_utf8_lossy().to_lowercase();
    let segments = decoded.split(['/', '\\']);
    let segments = segments.map(|it| it.split(';').next().unwrap_or_default().trim());
    let (mut literal, mut resolved) = (Vec::new(), Vec::new());
    for segment in segments.filter(|it| !matches!(*it, "" | ".")) {
        literal.push(segment);
        match segment {
            ".." => drop(resolved.pop()),
            name => resolved.push(name),
        }
    }
    [literal, resolved].map(|segments| segments.iter().flat_map(|it| ["/", it]).collect())
}

/// Returns true if an application may find a `.` or `..` segment in the path of `target`.
pub fn has_dot_segments(target: &str) -> bool {
    let path = target.split('?').next().unwrap_or_default();
    let [literal, resolved] = readings(path);

    literal != resolved || path.split('/').any(|segment| dots(segment).is_some())
}

/// Returns 1 for a `.` segment and 2 for `..`, where each dot can also be written as `%2e`.
pub fn dots(segment: &str) -> Option<usize> {
    let mut rest = segment;
    let mut count = 0;
    while !rest.is_empty() {
        let escaped = rest
            .get(..3)
            .is_some_and(|escape| escape.eq_ignore_ascii_case("%2e"));
        rest = if escaped {
            &rest[3..]
        } else {
            rest.strip_prefix('.')?
        };
        count += 1;
    }
    (1..=2).contains(&count).then_some(count)
}
