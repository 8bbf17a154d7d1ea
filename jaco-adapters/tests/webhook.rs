//! Tests of webhooks that accept, reject or ignore messages.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::mpsc;
use std::thread;

use jaco_adapters::webhook::HttpWebhook;
use jaco_core::ports::Webhook;
use jaco_core::ports::webhook::WebhookReply;

const JSON: &str = r#"{"text":"hello"}"#;

#[tokio::test]
async fn message_is_posted_unchanged_and_reply_returned() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (seen, requests) = mpsc::channel();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut request = String::new();
            while !request.ends_with(JSON) {
                let mut chunk = [0; 512];
                let read = stream.read(&mut chunk).unwrap();
                request += std::str::from_utf8(&chunk[..read]).unwrap();
            }
            let answer = if request.starts_with("POST /good?key=1 ") {
                "204 No Content\r\n\r\n".to_owned()
            } else {
                "404 Not Found\r\nContent-Length: 10\r\n\r\nno_service".to_owned()
            };
            seen.send(request).unwrap();
            stream
                .write_all(format!("HTTP/1.1 {answer}").as_bytes())
                .unwrap();
        }
    });
    let post = async |url: String| HttpWebhook.post(&url, None, JSON.to_owned()).await;
    let reply = |status, text: &str| {
        let text = text.to_owned();
        Ok(WebhookReply { status, text })
    };
    let good = post(format!("http://{address}/good?key=1")).await;
    assert_eq!(good, reply(204, ""));
    let request = requests.recv().unwrap().to_ascii_lowercase();
    assert!(
        request.contains("content-type: application/json\r\n"),
        "{request}"
    );
    assert!(request.contains("user-agent: jaco/"), "{request}");
    let bad = post(format!("http://{address}/bad")).await;
    assert_eq!(bad, reply(404, "no_service"));

    let closed = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = closed.local_addr().unwrap();
    drop(closed);
    for url in [
        format!("http://{address}/secret"),
        format!("https://{address}/secret"),
        "secret word".to_owned(),
    ] {
        let reason = post(url).await.unwrap_err();
        assert!(!reason.is_empty() && !reason.contains("secret"), "{reason}");
    }
}
