//! The pages of `docs/reference/errors`, compiled in, so that `baton explain` needs no files.

macro_rules! pages {
    ($($code:literal)*) => {
        &[$(($code, include_str!(concat!("../../docs/reference/errors/", $code, ".md")))),*]
    };
}

/// Each error code with the text of its page, sorted by code.
const PAGES: &[(&str, &str)] = pages!(
    "CFG-101" "CFG-102" "CFG-103" "CFG-104" "CFG-105" "CFG-106" "CFG-107" "CFG-201"
);

/// Returns the page of an error code, ignoring case.
#[must_use]
pub fn page(code: &str) -> Option<&'static str> {
    let mut pages = PAGES.iter();
    pages
        .find(|(known, _)| known.eq_ignore_ascii_case(code))
        .map(|(_, page)| *page)
}

/// Returns the titles of all pages, one per line. Each title begins with the error code.
#[must_use]
pub fn list() -> String {
    let titles = PAGES.iter().filter_map(|(_, page)| page.lines().next());
    titles
        .map(|title| format!("{}\n", title.trim_start_matches("# ")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_is_there_and_titled_with_its_code() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/errors");
        let files = std::fs::read_dir(folder).unwrap();
        let mut codes: Vec<String> = files
            .map(|file| file.unwrap().file_name().into_string().unwrap())
            .filter_map(|name| Some(name.strip_suffix(".md")?.to_owned()))
            .collect();
        codes.sort();
        assert_eq!(
            codes,
            PAGES.iter().map(|(code, _)| *code).collect::<Vec<_>>()
        );
        for (code, page) in PAGES {
            assert!(page.starts_with(&format!("# {code}: ")), "{code}");
        }
    }

    #[test]
    fn a_code_is_found_in_any_case_and_an_unknown_one_is_not() {
        assert!(page("cfg-103").unwrap().contains("## Remedy"));
        assert!(page("CFG-999").is_none());
        assert!(list().contains("CFG-103: unknown section or option\n"));
    }
}
