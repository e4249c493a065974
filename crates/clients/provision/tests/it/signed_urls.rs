//! A signed URL reaches its server as it was written, also as the target of a redirect.

use super::rig::short_timeouts;
use baton_provision::web::{Web, WebAddress};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

/// Paths and queries in the forms of S3, Swift, Azure and CloudFront, and others that a URL library
/// would normalize.
const TARGETS: [&str; 9] = [
    "/b/a%2Fb%2fc%20d+e.raw?X-Amz-Credential=K%2F20270101%2feu&X-Amz-Signature=0a",
    "/v1/AUTH_a/c/it's%7e%7E~.raw?temp_url_sig=sha512:a_b-%3d&filename=it's",
    "/c/a.raw?se=2027-01-01T00%3A00%3a00Z&sig=a%2Bb+c/d%3D=&rscd=a;%20b='c'",
    "/a.raw?Policy=a~b_c-&Signature=~-__&Key-Pair-Id=K&",
    "//b//a.raw?a=//b/../c",
    "/b/%2e%2e/%2E/.%2e/.../a.raw?",
    "/b/a\\b|c^d{e}[f]\".raw?a=\\|^{}[]`",
    "/c:/%/%zz%ff%00;a=b@c.raw?%&?",
    "/%C3%a4.raw?%c3%A4",
];

/// Redirects `/from` to `location`, in which `PORT` stands for the server's port. Responds to other
/// requests with their host and target.
async fn serve(location: String) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let location = location.replace("PORT", &port.to_string());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
            let target = head.split(' ').nth(1).unwrap();
            let mut headers = head.lines().filter_map(|line| line.split_once(": "));
            let host = headers.find(|(name, _)| name.eq_ignore_ascii_case("host"));
            let body = format!("{}{target}", host.unwrap().1);
            let status = match target {
                "/from" => format!("302 Found\r\nLocation: {location}"),
                _ => "200 OK".to_owned(),
            };
            let length = body.len();
            let response = format!(
                "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
            );
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    port
}

#[tokio::test]
async fn the_server_gets_the_host_path_and_query_as_written() {
    let web = Web::new(short_timeouts());
    for target in TARGETS {
        let mut starts = vec!["HTTP://LocalHost:PORT/", "//LocalHost:PORT/", "./", "a/../"];
        if !target.starts_with("//") {
            starts.push("/");
        }
        for start in starts {
            let location = format!("{start}{}", &target[1..]);
            let port = serve(location.clone()).await;
            for first in [target, "/from"] {
                let url = WebAddress::parse(&format!("http://LocalHost:{port}{first}")).unwrap();
                let received = Box::pin(web.read(&url, 1000)).await.unwrap();
                let expected = format!("LocalHost:{port}{target}");
                assert_eq!(received, expected, "{first} to {location}");
            }
        }
    }
}
