//! Checks that the modules of a crate have no import cycles, so that each module can be read after
//! the modules that it imports.
//!
//! Imports from a parent module are not counted. An import of a re-exported name counts as an
//! import from the module that defines the name.

use super::Finding;
use super::tree::Tree;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The path of a module or item, from the root of the crate.
type Path<'a> = Vec<&'a str>;

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut crates = BTreeMap::<&str, BTreeMap<Path<'_>, &str>>::new();
    for (path, code) in tree.production() {
        let file = path.strip_prefix("src/").map(|file| ("src", file));
        let Some((folder, file)) = file.or_else(|| path.split_once("/src/")) else {
            continue;
        };
        let mut module: Path<'_> = file.trim_end_matches(".rs").split('/').collect();
        module.pop_if(|last| matches!(*last, "mod" | "lib" | "main"));
        let modules = crates.entry(folder).or_default();
        modules.entry(module).or_insert(code);
    }
    let mut findings = Vec::new();
    for (folder, modules) in &crates {
        let imports = imports(modules);
        let circles = modules
            .keys()
            .filter_map(|module| shortest_cycle(module, &imports));
        let text = |circle| format!("modules import each other in a circle: {circle}");
        let circles = BTreeSet::from_iter(circles).into_iter();
        findings.extend(circles.map(|circle| Finding::file(folder, text(circle))));
    }
    findings
}

/// For each module, the paths that it uses from its own crate. The flag is true if the module only
/// re-exports the path.
type Names<'a> = BTreeMap<Path<'a>, Vec<(Path<'a>, bool)>>;

/// Returns, for each module, the modules that it imports from. Its parent modules are left out.
fn imports<'a>(modules: &BTreeMap<Path<'a>, &'a str>) -> BTreeMap<Path<'a>, BTreeSet<Path<'a>>> {
    let mut names = Names::new();
    for (module, code) in modules {
        let used = used(code).into_iter();
        let used = used
            .filter_map(|(name, exported)| Some((from_root(&name, module, modules)?, exported)));
        names.insert(module.clone(), used.collect());
    }
    let homes = |(module, used): (&Path<'a>, &Vec<(Path<'a>, bool)>)| {
        let imported = used.iter().filter(|(_, exported)| !exported);
        let homes = imported.filter_map(|(name, _)| defining_module(name, &names, 8));
        (
            module.clone(),
            homes.filter(|home| !module.starts_with(home)).collect(),
        )
    };
    names.iter().map(homes).collect()
}

/// Returns the paths that `code` uses, including paths of other crates. The flag is true if `code`
/// re-exports the path.
fn used(code: &str) -> Vec<(Path<'_>, bool)> {
    let mut used = Vec::new();
    for start in ["use ", "crate::", "super::"] {
        for (at, _) in code.match_indices(start) {
            let before = code.get(..at).unwrap_or_default();
            let line = before.rsplit('\n').next().unwrap_or_default().trim_start();
            let exported = line.starts_with("pub");
            let is_start = if start == "use " {
                line.is_empty() || exported
            } else {
                !line.starts_with("//")
                    && !line.ends_with(|c: char| c.is_alphanumeric() || "_:$".contains(c))
                    && !line.ends_with("use ")
            };
            if is_start {
                let path = code.get(at..).unwrap_or_default();
                let mut names = Vec::new();
                read(path.strip_prefix("use ").unwrap_or(path), &[], &mut names);
                used.extend(
                    names
                        .into_iter()
                        .map(|name| (name, start == "use " && exported)),
                );
            }
        }
    }
    used
}

/// Parses a path such as `a::{b, c::D}` into `names`, and returns the remaining text.
fn read<'a>(text: &'a str, before: &[&'a str], names: &mut Vec<Path<'a>>) -> &'a str {
    let text = text.trim_start();
    if let Some(mut rest) = text.strip_prefix('{') {
        loop {
            rest = read(rest, before, names).trim_start_matches(|c| c != ',' && c != '}');
            match rest.strip_prefix(',') {
                Some(next) => rest = next,
                None => return rest.strip_prefix('}').unwrap_or(rest),
            }
        }
    }
    let end = text.find(|c: char| !(c.is_alphanumeric() || c == '_'));
    let (name, rest) = text.split_at(end.unwrap_or(text.len()));
    let path = [before, &[name]].concat();
    match rest.strip_prefix("::") {
        Some(next) => read(next, &path, names),
        None => {
            names.push(path);
            rest
        }
    }
}

/// Resolves `name`, as used in `module`, to a path from the root of the crate. Returns `None` if it
/// belongs to another crate.
fn from_root<'a>(
    name: &[&'a str],
    module: &[&'a str],
    modules: &BTreeMap<Path<'a>, &str>,
) -> Option<Path<'a>> {
    match name {
        ["crate", rest @ ..] => Some(rest.to_vec()),
        ["self", rest @ ..] => Some([module, rest].concat()),
        ["super", ..] => {
            let up = name.iter().take_while(|part| **part == "super").count();
            let parent = module.get(..module.len().checked_sub(up)?)?;
            Some([parent, name.get(up..)?].concat())
        }
        [first, ..] => {
            let is_submodule = modules.contains_key(&[module, &[*first]].concat());
            is_submodule.then(|| [module, name].concat())
        }
        [] => None,
    }
}

/// Returns the module that defines `name`. Follows at most `steps` re-exports to find it.
fn defining_module<'a>(name: &[&'a str], names: &Names<'a>, steps: u8) -> Option<Path<'a>> {
    let (module, rest) = (0..=name.len())
        .rev()
        .map(|end| name.split_at(end))
        .find(|(module, _)| names.contains_key(*module))?;
    let exported = rest.first().filter(|_| steps > 0).and_then(|first| {
        let mut used = names.get(module)?.iter().map(|(used, _)| used);
        used.find(|used| used.last() == Some(first) && !name.starts_with(used))
    });
    match exported {
        Some(used) => defining_module(&[used, rest.get(1..)?].concat(), names, steps - 1),
        None => Some(module.to_vec()),
    }
}

/// Returns the shortest import cycle through `start`, as text.
fn shortest_cycle<'a>(
    start: &Path<'a>,
    imports: &BTreeMap<Path<'a>, BTreeSet<Path<'a>>>,
) -> Option<String> {
    let mut reached_from = BTreeMap::new();
    let mut queue = VecDeque::from([start]);
    while let Some(module) = queue.pop_front() {
        for next in imports.get(module)? {
            if next == start {
                let mut way = vec![module];
                while let Some(before) = way.last().and_then(|last| reached_from.get(last)) {
                    way.push(*before);
                }
                way.reverse();
                // Rotate the cycle so that it starts at the module that sorts first. The same cycle
                // then has the same text regardless of the module at which the search began.
                let first = way.iter().enumerate().min_by_key(|(_, module)| **module)?.0;
                way.rotate_left(first);
                way.push(way.first()?);
                let way: Vec<_> = way.iter().map(|module| module.join("/")).collect();
                return Some(way.join(" -> "));
            }
            if !reached_from.contains_key(next) {
                reached_from.insert(next, module);
                queue.push_back(next);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        let found = check(&Tree::of(files));
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_circle_is_found_also_through_a_re_export() {
        let files = [
            ("a/src/lib.rs", "mod one;\nmod two;\nmod three;\n"),
            ("a/src/one.rs", "use crate::{\n    two::{Two, Other},\n};\n"),
            ("a/src/two/mod.rs", "mod inner;\npub use inner::Two;\n"),
            (
                "a/src/two/inner.rs",
                "fn f() -> super::super::one::One {}\n",
            ),
            ("a/src/three.rs", "use crate::one::One;\n// crate::three\n"),
        ];
        let text = "a: modules import each other in a circle: one -> two/inner -> one";
        assert_eq!(found(&files), [text]);
    }

    #[test]
    fn a_module_may_import_from_its_parents() {
        let files = [
            ("src/main.rs", "mod one;\nuse one::One;\n"),
            (
                "src/one/mod.rs",
                "mod part;\nuse part::Part;\npub struct One(Part);\n",
            ),
            (
                "src/one/part.rs",
                "use super::One;\nuse crate::run;\npub struct Part;\n",
            ),
        ];
        assert_eq!(found(&files), Vec::<String>::new());
    }
}
