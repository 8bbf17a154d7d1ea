//! Builds an image whose web server keeps up with a load generator. The default test image starts a
//! process for each request.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use jaco_testkit::bed::Bed;
use tempfile::TempDir;

/// The Debian packages that the image is built from.
pub const PACKAGES: [&str; 1] = ["nginx-light"];

const NGINX: &str = "/usr/sbin/nginx";

/// The start script. nginx proxies CGI requests to the server of the default test image.
const START: &str = r#"#!/bin/sh
echo "web $VERSION $(hostname)" > /www/index.html
httpd -f -p 127.0.0.1:8080 -h /www &
nginx -c /etc/nginx.conf &
server=$!
trap 'kill -QUIT $server; wait $server; exit 0' TERM INT
wait $server
"#;

const CONFIG: &str = "
user root;
daemon off;
worker_processes 1;
pid /tmp/nginx.pid;
error_log /dev/stderr;
events { worker_connections 8192; }
http {
  access_log off;
  keepalive_requests 1000000000;
  client_body_temp_path /tmp/body;
  proxy_temp_path /tmp/proxy;
  fastcgi_temp_path /tmp/fastcgi;
  uwsgi_temp_path /tmp/uwsgi;
  scgi_temp_path /tmp/scgi;
  server {
    listen 80;
    root /www;
    location /cgi-bin/ { proxy_pass http://127.0.0.1:8080; }
  }
}
";

/// Builds the image `name` from the test image `from` and pushes it to the test registry. It serves
/// `/` and `/cgi-bin/slow?N` like its base.
///
/// # Errors
///
/// Fails if the build or the push fails, or if [`PACKAGES`] are missing.
pub fn build(bed: &Bed, from: &str, name: &str) -> Result<()> {
    let context = TempDir::with_prefix("jaco-bench-web-")?;
    let root = context.path().join("root");
    for folder in ["etc", "bin", "tmp", "var/log/nginx", "var/lib/nginx"] {
        fs::create_dir_all(root.join(folder))?;
    }
    fs::copy(NGINX, root.join("bin/nginx"))
        .context("nginx is not installed (package nginx-light)")?;
    copy_libraries(&root)?;
    fs::write(root.join("etc/nginx.conf"), CONFIG)?;
    fs::write(root.join("start"), START)?;
    let recipe = format!("FROM {}\nCOPY root/ /\n", bed.image(from));
    fs::write(context.path().join("Dockerfile"), recipe)?;
    let (engine, image) = (bed.host(1).engine(), bed.image(name));
    let context = context.path().to_string_lossy();
    engine.docker_text(&["build", "--quiet", "--tag", &image, &context])?;
    engine.docker_text(&["push", "--quiet", &image])?;
    Ok(())
}

/// Copies the shared libraries of nginx to the same paths below `root`.
fn copy_libraries(root: &Path) -> Result<()> {
    let output = Command::new("ldd").arg(NGINX).output()?;
    ensure!(output.status.success(), "ldd failed on {NGINX}");
    let text = String::from_utf8(output.stdout)?;
    for path in text.split_whitespace().filter(|word| word.starts_with('/')) {
        let place = root.join(&path[1..]);
        fs::create_dir_all(place.parent().context("a library has a folder")?)?;
        fs::copy(path, place)?;
    }
    Ok(())
}
