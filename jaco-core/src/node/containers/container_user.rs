//! Resolves the user that a container runs as, the way Docker does when it starts the container.

/// Returns the user and group ID for `user` or `user:group`, each a name or a number. `passwd` and
/// `groups` are the image's `/etc/passwd` and `/etc/group`.
///
/// Returns `None` for a name that the image lacks, with which the container cannot start.
pub fn resolve(user: &str, passwd: &str, groups: &str) -> Option<(u32, u32)> {
    let (user, group) = user.split_once(':').unwrap_or((user, ""));
    let user = if user.is_empty() { "0" } else { user };

    let account = find(passwd, user);
    let uid = user.parse().ok().or_else(|| number(account?, 2))?;

    let gid = if group.is_empty() {
        account.and_then(|line| number(line, 3)).unwrap_or(0)
    } else {
        group
            .parse()
            .ok()
            .or_else(|| number(find(groups, group)?, 2))?
    };
    Some((uid, gid))
}

/// Returns the first line with this name or ID.
fn find<'a>(file: &'a str, wanted: &str) -> Option<&'a str> {
    file.lines().find(|line| {
        let mut fields = line.split(':');
        fields.next() == Some(wanted) || fields.nth(1) == Some(wanted)
    })
}

fn number(line: &str, field: usize) -> Option<u32> {
    line.split(':').nth(field)?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_groups_resolve_by_name_or_number() {
        let passwd = "root:x:0:0::/root:/bin/sh\nnode:x:1000:100::/home/node:/bin/sh\n";
        let ids = |user| resolve(user, passwd, "users:x:100:\nstaff:x:50:node\n");

        assert_eq!(ids("node"), Some((1000, 100)));
        assert_eq!(ids("1000"), Some((1000, 100)));
        assert_eq!(ids("node:staff"), Some((1000, 50)));
        assert_eq!(ids("1234"), Some((1234, 0)));
        assert_eq!(ids("1234:5678"), Some((1234, 5678)));
        assert_eq!(ids("missing"), None);
        assert_eq!(ids("node:missing"), None);
    }
}
