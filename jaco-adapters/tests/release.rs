//! Tests of downloads from well-behaved and misbehaving servers.

use std::assert_matches;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::thread;

use jaco_adapters::release::{FetchError, fetch};

/// Serves one file in a different way at each path. Returns the server's URL.
fn server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let moved = format!("HTTP/1.1 302 Found\r\nContent-Length: 0\r\nLocation: {url}");
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let answer = match head[0].split(' ').nth(1).unwrap() {
                "/file" => "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello".to_owned(),
                "/cut" => "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nhello".to_owned(),
                "/moved" => format!("{moved}/file\r\n\r\n"),
                "/circle" => format!("{moved}/circle\r\n\r\n"),
                _ => "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n".to_owned(),
            };

            // Without this header, the client could reuse a connection that is about to close.
            let answer = answer.replacen("\r\n", "\r\nConnection: close\r\n", 1);
            let _ = stream.write_all(answer.as_bytes());
        }
    });
    url
}

#[tokio::test]
async fn download_is_complete_and_bounded_or_fails() {
    let url = server();
    let get = async |path: &str, max_bytes| fetch(&format!("{url}/{path}"), max_bytes).await;
    assert_eq!(get("file", 5).await.unwrap(), b"hello");
    assert_eq!(get("moved", 5).await.unwrap(), b"hello");
    assert_matches!(
        get("file", 4).await,
        Err(FetchError::TooLarge { max_bytes: 4 })
    );
    assert_matches!(get("circle", 5).await, Err(FetchError::TooManyRedirects));
    assert_matches!(
        get("absent", 5).await,
        Err(FetchError::Status(http::StatusCode::NOT_FOUND))
    );
    get("cut", 9).await.unwrap_err();
    fetch("no url", 5).await.unwrap_err();
}
