//! Tests of sending email to working and broken servers.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use jaco_adapters::mail::SmtpMailer;
use jaco_core::cluster::mail::MailTls;
use jaco_core::ports::Mailer;
use jaco_core::ports::mailer::Mail;

fn mail(server: String) -> Mail {
    Mail {
        tls: if server.contains('@') {
            MailTls::Required
        } else {
            MailTls::Opportunistic
        },
        client: None,
        server: server.into(),
        from: "jaco@a.example".to_owned(),
        to: ["ops@a.example", "boss@a.example"]
            .map(str::to_owned)
            .into(),
        subject: "Cluster shop: a problem".to_owned(),
        text: "node-3: the node does not answer\n.\n".to_owned(),
    }
}

#[tokio::test]
async fn server_receives_sender_recipients_and_text() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, received) = channel();
    thread::spawn(move || {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        let mut is_text = false;
        let mut answer = "220 hello";
        loop {
            if !is_text || answer.starts_with("250 taken") {
                write!(stream.get_mut(), "{answer}\r\n").unwrap();
            }
            let mut line = String::new();
            if stream.read_line(&mut line).unwrap_or_default() == 0 {
                return;
            }
            let line = line.trim_end().to_owned();
            (is_text, answer) = match line.as_str() {
                "DATA" => {
                    write!(stream.get_mut(), "354 go on\r\n").unwrap();
                    (true, "")
                }
                "." => (false, "250 taken"),
                "QUIT" => (false, "221 bye"),
                _ => (is_text, if is_text { "" } else { "250 well" }),
            };
            sender.send(line).unwrap();
        }
    });
    SmtpMailer
        .send(mail(format!("smtp://{address}/")))
        .await
        .unwrap();
    let received: Vec<String> = received.try_iter().collect();
    for line in [
        "MAIL FROM:<jaco@a.example>",
        "RCPT TO:<ops@a.example>",
        "RCPT TO:<boss@a.example>",
        "Subject: Cluster shop: a problem",
        "node-3: the node does not answer",
        "..",
    ] {
        assert!(
            received.iter().any(|own| own.starts_with(line)),
            "{line}: {received:#?}"
        );
    }
}

#[tokio::test]
async fn password_is_not_leaked_or_sent_unencrypted() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, received) = channel();
    thread::spawn(move || {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        write!(stream.get_mut(), "220 hello\r\n").unwrap();
        let mut line = String::new();
        while stream.read_line(&mut line).is_ok_and(|read| read > 0) {
            write!(stream.get_mut(), "250 AUTH PLAIN LOGIN\r\n").unwrap();
        }
        sender.send(line).unwrap();
    });
    let server = format!("smtp://jaco:hunter2@{address}/");
    let reason = SmtpMailer.send(mail(server)).await.unwrap_err();
    assert!(!reason.contains("hunter2"), "{reason}");
    let received = received.recv().unwrap();
    assert!(!received.contains("AUTH"), "{received}");
    for server in ["smtps://127.0.0.1:1/", "smtps://", "no server"] {
        let reason = SmtpMailer.send(mail(server.to_owned())).await.unwrap_err();
        assert!(!reason.is_empty());
    }
}

/// Starts a server that rejects recipients that contain `unknown` with `reply`. Returns its URL,
/// and the `RCPT` line of each delivery.
fn rejecting_server(unknown: &'static str, reply: &'static str) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, delivered) = channel();

    thread::spawn(move || {
        for stream in listener.incoming() {
            let stream = stream.unwrap();
            let mut writer = &stream;
            let mut recipients = Vec::new();
            let mut is_text = false;
            writer.write_all(b"220 hello\r\n").unwrap();

            for line in BufReader::new(&stream).lines().map_while(Result::ok) {
                let answer = if line == "." {
                    is_text = false;
                    for recipient in std::mem::take(&mut recipients) {
                        sender.send(recipient).unwrap();
                    }
                    "250 taken\r\n"
                } else if is_text {
                    continue;
                } else if line == "DATA" {
                    is_text = true;
                    "354 send the text\r\n"
                } else if !line.starts_with("RCPT") {
                    "250 well\r\n"
                } else if line.contains(unknown) {
                    reply
                } else {
                    recipients.push(line);
                    "250 well\r\n"
                };
                // The client may close the connection before the reply to QUIT.
                let _ = writer.write_all(answer.as_bytes());
            }
        }
    });
    (format!("smtp://{address}/"), delivered)
}

#[tokio::test]
async fn rejected_recipient_does_not_stop_the_others() {
    for (unknown, other, reply, is_temporary) in [
        ("ops@", "boss@", "550 no such user\r\n", false),
        ("boss@", "ops@", "451 greylisted\r\n", true),
    ] {
        let (server, delivered) = rejecting_server(unknown, reply);

        let rejections = SmtpMailer.send(mail(server)).await.unwrap();

        assert_eq!(rejections.len(), 1, "{rejections:?}");
        assert_eq!(rejections[0].recipient, format!("{unknown}a.example"));
        assert_eq!(rejections[0].is_temporary, is_temporary);
        let delivered: Vec<String> = delivered.try_iter().collect();
        assert_eq!(delivered, [format!("RCPT TO:<{other}a.example>")]);
    }
}

#[tokio::test]
async fn email_fails_if_every_recipient_is_rejected() {
    let (server, _delivered) = rejecting_server("@", "550 no such user\r\n");

    let reason = SmtpMailer.send(mail(server)).await.unwrap_err();

    assert!(reason.contains("no such user"), "{reason}");
}
