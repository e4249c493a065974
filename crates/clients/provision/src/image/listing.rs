//! Parses checksum files such as `SHA256SUMS`, `CHECKSUM` and `image.raw.sha256`.
//!
//! Lines are `digits  name`, `digits *name`, `name digits` or `ALGORITHM (name) = digits`, and
//! names may include folders. All other lines, such as comments and signatures, are ignored.
//! Fedora CoreOS has JSON instead: the metadata of a stream or of a build.

use super::checksum::{Algorithm, Checksum};
use baton_model::text::decode_lossy;
use serde_json::Value;

/// Finds an image's checksum in `text`, the content of a checksum file. `paths` are the paths of
/// the image; there are several if its URL was redirected.
///
/// The same file name can occur in several folders, so the line whose name shares the most trailing
/// components with one of `paths` wins. If `text` lists only one file, the name need not match. If
/// the image is listed with several algorithms, `wanted` is used, or the strongest algorithm if
/// `wanted` is `None`.
pub(super) fn find(
    text: &str,
    paths: &[String],
    wanted: Option<Algorithm>,
) -> Result<Checksum, String> {
    let json = serde_json::from_str(text).ok();
    let lines = entries(text, json.as_ref());
    let names: Vec<&str> = paths.iter().map(|path| last(path)).collect();
    let suits = |checksum: &Checksum| wanted.is_none_or(|wanted| wanted == checksum.algorithm);
    let best = |lines: &mut dyn Iterator<Item = &(Checksum, &str)>| {
        let suitable = lines
            .map(|(checksum, _)| checksum)
            .filter(|checksum| suits(checksum));
        suitable.max_by_key(|checksum| checksum.algorithm).cloned()
    };
    let fit = |name: &str| paths.iter().map(|path| common_end(path, name)).max();
    let best_fit = lines.iter().filter_map(|(_, name)| fit(name)).max();
    if let Some(best_fit) = best_fit.filter(|fit| *fit > 0) {
        let named = || lines.iter().filter(|(_, name)| fit(name) == Some(best_fit));
        let found = best(&mut named()).ok_or_else(|| {
            let wanted = wanted.map_or("", Algorithm::name);
            format!("it has no {wanted} checksum of {}", names.join(" or "))
        })?;
        let place = named().find(|(checksum, _)| *checksum == found);
        let other = named().find(|(checksum, name)| {
            checksum.algorithm == found.algorithm
                && *checksum != found
                && place.is_some_and(|(_, place)| place != name)
        });
        return match (place, other) {
            (Some((_, one)), Some((_, other))) => Err(format!(
                "it has {one} and {other}, and the image is in neither of these folders"
            )),
            _ => Ok(found),
        };
    }
    let first = lines.first().map(|(_, name)| *name);
    match first {
        None => Err("it holds no checksum".to_owned()),
        Some(first) if lines.iter().all(|(_, name)| last(name) == last(first)) => {
            best(&mut lines.iter())
                .ok_or_else(|| "it holds no checksum of that algorithm".to_owned())
        }
        // The message is Ironic's.
        Some(_) => Err(format!(
            "Checksum file does not contain name {}",
            names.join(" or ")
        )),
    }
}

/// Whether the checksum file `text` has an entry with the file name of one of the `paths`.
pub(super) fn names_any(text: &str, paths: &[String]) -> bool {
    let json = serde_json::from_str(text).ok();
    let mut entries = entries(text, json.as_ref()).into_iter();
    entries.any(|(_, name)| paths.iter().any(|path| common_end(path, name) > 0))
}

fn entries<'a>(text: &'a str, json: Option<&'a Value>) -> Vec<(Checksum, &'a str)> {
    match json.filter(|json| json.is_object()) {
        Some(json) => read_json(json),
        None => text.lines().filter_map(read_line).collect(),
    }
}

/// Returns the digits of the SHA-256 that the `content` of a checksum file has for `path`.
///
/// # Errors
/// It has none, or several that could be meant.
pub fn sha256_in(content: &[u8], path: &str) -> Result<Box<str>, String> {
    let found = find(
        &decode_lossy(content),
        &[path.to_owned()],
        Some(Algorithm::Sha256),
    )?;
    Ok(found.digits)
}

fn last(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Returns the number of equal trailing components of two paths.
fn common_end(path: &str, other: &str) -> usize {
    let pairs = path.rsplit('/').zip(other.rsplit('/'));
    let same = pairs.take_while(|(one, other)| one == other && !one.is_empty());
    same.count()
}

/// Returns the checksums and names of the files that are described at any depth. The JSON parser
/// has limited the depth.
fn read_json(value: &Value) -> Vec<(Checksum, &str)> {
    let checksum = value["sha256"].as_str().and_then(Checksum::parse);
    let name = value["location"].as_str().or(value["path"].as_str());
    let children = value.as_object().into_iter().flatten();
    let below = children.flat_map(|(_, child)| read_json(child));
    below.chain(checksum.zip(name)).collect()
}

/// Parses a line into a checksum and a file name, which is empty if the line has only a checksum.
fn read_line(line: &str) -> Option<(Checksum, &str)> {
    let line = line.trim();
    if line.starts_with('#') {
        return None;
    }
    let (name, checksum) = if let Some(checksum) = Checksum::parse(line) {
        ("", checksum)
    } else if let Some(found) = line
        .split_once(char::is_whitespace)
        .and_then(|(digits, name)| Some((name, Checksum::parse(digits)?)))
    {
        // Try `digits name` before the other line forms, because a file name can contain any
        // characters and could look like one of those forms.
        found
    } else if let Some((head, tail)) = line.rsplit_once('=') {
        // The form `SHA256 (name) = digits`, or the same without spaces, as openssl prints it.
        let name = head.split_once('(')?.1.trim_end().strip_suffix(')')?;
        (name, Checksum::parse(tail.trim())?)
    } else {
        let (name, digits) = line.rsplit_once(char::is_whitespace)?;
        (name, Checksum::parse(digits)?)
    };
    Some((checksum, name.trim().trim_start_matches('*')))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn names(all: &[&str]) -> Vec<String> {
        all.iter().map(|&name| name.to_owned()).collect()
    }

    #[test]
    fn a_byte_order_mark_does_not_hide_the_first_line() {
        let plain = format!("{}  a.raw\n{}  b.raw\n", "ab".repeat(32), "cd".repeat(32));
        let marked = decode_lossy(format!("\u{feff}{plain}").as_bytes()).into_owned();
        let [marked, plain] = [marked, plain].map(|text| find(&text, &names(&["a.raw"]), None));
        assert_eq!(marked.unwrap(), plain.unwrap());
    }

    #[test]
    fn every_usual_format_is_read() {
        let (a, b) = ("Ab".repeat(32), "cd".repeat(32));
        let long = "ef".repeat(64);
        for text in [
            format!("{a}\n"),
            format!("{a}  a.raw\r\n{b}  b.raw\r\n"),
            format!("{b} *b.raw\n{a} *a.raw\n"),
            format!("{b}  ./dist/b.raw\n{a}  ./dist/a.raw"),
            format!("{b}  aa.raw\n{a}\ta.raw\n"),
            format!("a.raw {a}\nb.raw {b}"),
            format!("# a.raw: 7 bytes\nSHA256 (b.raw) = {b}\nSHA256 (a.raw) = {a}\n"),
            format!("SHA2-256(b.raw)= {b}\nSHA2-256(a.raw)= {a}\n"),
            format!(
                "-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n\n{a} *a.raw\n-----BEGIN PGP SIGNATURE-----\niQ=\n"
            ),
            serde_json::json!({"formats": {
                "a": {"disk": {"location": "https://h/1/a.raw", "sha256": a, "uncompressed-sha256": b}},
                "b": {"disk": {"location": "https://h/1/b.raw", "sha256": b}},
            }}).to_string(),
            format!("{a}  some-other-name.raw"),
        ] {
            let found = find(&text, &names(&["a.raw"]), None);
            assert_eq!(
                found.map(|checksum| checksum.digits),
                Ok(a.to_lowercase().into()),
                "{text}"
            );
        }
        let both = format!(
            "SHA256 (a.raw) = {a}\nSHA512 (a.raw) = {long}\nMD5 (a.raw) = {}",
            "0".repeat(32)
        );
        let algorithm = |wanted| find(&both, &names(&["a.raw"]), wanted).unwrap().algorithm;
        assert_eq!(algorithm(None), Algorithm::Sha512);
        assert_eq!(algorithm(Some(Algorithm::Md5)), Algorithm::Md5);
    }

    #[test]
    fn a_name_may_hold_anything_and_be_in_several_folders() {
        let (a, b) = ("a".repeat(64), "b".repeat(64));
        let text = format!("{a}  x86/disk=1 (new).raw\n{b}  arm/disk=1 (new).raw\n");
        for (path, digits) in [("/x86/", &a), ("/images/arm/", &b)] {
            let path = format!("{path}disk=1 (new).raw");
            let found = find(&text, &[path], None);
            assert_eq!(found.map(|found| found.digits), Ok(digits.as_str().into()));
        }
        let error = find(&text, &names(&["/disk=1 (new).raw"]), None).unwrap_err();
        assert!(error.contains("neither of these folders"), "{error}");
    }

    #[test]
    fn a_redirects_name_counts_and_a_missing_one_is_named() {
        let text = format!("{}  a-1.2.raw\n{}  b.raw", "a".repeat(64), "b".repeat(64));
        assert!(find(&text, &names(&["latest", "a-1.2.raw"]), None).is_ok());
        assert_eq!(
            find(&text, &names(&["latest"]), None),
            Err("Checksum file does not contain name latest".to_owned())
        );
        assert!(find(&text, &names(&[""]), None).is_err());
        assert!(find("<html>Not found</html>", &names(&["a"]), None).is_err());
        assert!(find(&text, &names(&["b.raw"]), Some(Algorithm::Md5)).is_err());
    }

    proptest! {
        #[test]
        fn nonsense_never_panics(text in "[ =()*/#a-f0-9\n]{0,200}") {
            drop(find(&text, &names(&["a"]), None));
        }
    }
}
