//! Checks that the relative links of HTML and Markdown files lead to a file, and to an anchor in it.
//! Links to other sites are not followed.

use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};

use explorer::Level;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

pub(crate) struct Report {
    /// How many links were checked.
    pub(crate) links: usize,
    /// One line for each dead link.
    pub(crate) dead: Vec<String>,
}

pub(crate) fn check(files: &[PathBuf]) -> Report {
    let mut targets = Targets::new();
    let mut report = Report { links: 0, dead: Vec::new() };
    for file in files {
        let name = file.display();
        match Page::read(file) {
            Err(why) => report.dead.push(format!("{name}: {why}")),
            Ok(page) => {
                for link in page.links.iter().filter(|link| is_relative(link)) {
                    report.links += 1;
                    if let Err(why) = targets.follow(file, link) {
                        report.dead.push(format!("{name}: the link {link:?} is dead: {why}"));
                    }
                }
            }
        }
    }
    report
}

fn is_relative(link: &str) -> bool {
    let start = link.split(['/', '#', '?']).next().unwrap_or_default();
    !start.contains(':') && !link.starts_with("//")
}

struct Targets {
    levels: LazyCell<Vec<Level>>,
    anchors: HashMap<PathBuf, HashSet<String>>,
}

impl Targets {
    fn new() -> Self {
        Self { levels: LazyCell::new(explorer::levels), anchors: HashMap::new() }
    }

    fn follow(&mut self, from: &Path, link: &str) -> Result<(), String> {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        let (path, anchor) = (decoded(path.split('?').next().unwrap_or(path)), decoded(anchor));
        let target = if path.is_empty() { from.to_owned() } else { from.with_file_name(path) };
        let target = target.canonicalize().map_err(|_| "there is no such file")?;
        // Other files have the anchors of their viewer, such as line numbers.
        if anchor.is_empty() || !target.extension().is_some_and(|end| end == "html" || end == "md")
        {
            return Ok(());
        }
        if !self.anchors.contains_key(&target) {
            self.anchors.insert(target.clone(), Page::read(&target)?.anchors);
        }
        if self.anchors[&target].contains(&anchor) {
            Ok(())
        } else if target.file_stem().is_some_and(|stem| stem == "explorer") {
            self.play(&anchor)
        } else {
            Err("there is no such heading".to_owned())
        }
    }

    /// Follows an anchor of the explorer: `LEVEL[:REPAIR][/SCHEDULE]`.
    fn play(&self, anchor: &str) -> Result<(), String> {
        let (program, schedule) = anchor.split_once('/').unwrap_or((anchor, ""));
        let (level, repair) = program.split_once(':').unwrap_or((program, ""));
        let level = self.levels.iter().find(|known| known.name == level);
        let mut versions = level.ok_or("there is no such level or heading")?.versions();
        let version =
            versions.find(|known| known.name == repair).ok_or("there is no such repair")?;
        version.graph.replay(schedule).map(drop).map_err(|error| error.to_string())
    }
}

#[derive(Default)]
struct Page {
    links: Vec<String>,
    anchors: HashSet<String>,
}

impl Page {
    fn read(file: &Path) -> Result<Self, String> {
        let text = fs::read_to_string(file).map_err(|error| format!("cannot read it: {error}"))?;
        let mut page = Self::default();
        if file.extension().is_some_and(|end| end == "md") {
            page.add_markdown(&text);
        } else {
            page.add_html(&text);
        }
        Ok(page)
    }

    /// Reads HTML as mdBook writes it: with attributes in double quotes, and `<` escaped in text.
    fn add_html(&mut self, mut html: &str) {
        while let Some((_, rest)) = html.split_once('<') {
            let end = if rest.starts_with("!--") { "-->" } else { ">" };
            let (tag, rest) = rest.split_once(end).unwrap_or((rest, ""));
            let value = |name: &str| {
                let (_, value) = tag.split_once(&format!(" {name}=\"")).filter(|_| end == ">")?;
                Some(value.split('"').next()?.replace("&amp;", "&"))
            };
            self.links.extend(["href", "src"].into_iter().filter_map(value));
            self.anchors.extend(value("id"));
            let script = rest.split_once("</script>").filter(|_| tag.starts_with("script"));
            html = script.map_or(rest, |(_, rest)| rest);
        }
    }

    fn add_markdown(&mut self, markdown: &str) {
        let mut heading = String::new();
        for event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
            match event {
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    self.links.push(dest_url.into_string());
                }
                Event::Html(html) | Event::InlineHtml(html) => self.add_html(&html),
                Event::Start(Tag::Heading { .. }) => heading.clear(),
                Event::Text(text) | Event::Code(text) => heading += &text,
                Event::End(TagEnd::Heading(_)) => self.add_heading(&heading),
                _ => {}
            }
        }
    }

    /// Adds a heading's anchor as GitHub and mdBook form it. Repeated headings are numbered.
    fn add_heading(&mut self, heading: &str) {
        let mut plain = heading.to_lowercase().replace(' ', "-");
        plain.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        let (mut anchor, mut repeats) = (plain.clone(), 0);
        while !self.anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{plain}-{repeats}");
        }
    }
}

/// Replaces each `%XX` by its byte.
fn decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        match part.get(..2).and_then(|hex| u8::from_str_radix(hex, 16).ok()) {
            Some(byte) => bytes.extend([byte].into_iter().chain(part[2..].bytes())),
            None => bytes.extend([b'%'].into_iter().chain(part.bytes())),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Report, check};

    /// Checks a file that stands beside some targets.
    fn checked(name: &str, text: &str) -> Report {
        let folder = tempfile::tempdir().unwrap();
        let files = [
            ("a b.md", "# The `lock`, again?\n```\n# comment\n```\n## Twice\n## Twice\n"),
            ("page.html", "<h2 id=\"top\">id=\"text\"</h2><!-- <a id=\"comment\"> -->"),
            ("explorer.html", "<h2 id=\"keys\"></h2>"),
            ("lib.rs", ""),
            (name, text),
        ];
        for (name, text) in files {
            fs::write(folder.path().join(name), text).unwrap();
        }
        check(&[folder.path().join(name)])
    }

    /// Checks a link in Markdown, as a reference in Markdown, and in HTML.
    fn in_each_form(link: &str) -> [Report; 3] {
        [
            checked("from.md", &format!("[text]({link})")),
            checked("from.md", &format!("[text]\n\n[text]: {link}")),
            checked("from.html", &format!("<p><a class=\"x\" href=\"{link}\">text</a>")),
        ]
    }

    #[test]
    fn a_link_to_a_file_a_heading_or_a_run_is_accepted() {
        let links = [
            "lib.rs#L3",
            "a%20b.md#the-lock-again",
            "a%20b.md#twice-1",
            "page.html?search=x#top",
            "explorer.html#keys",
            "explorer.html#counter:mutex/1111",
        ];
        for report in links.into_iter().flat_map(in_each_form) {
            assert_eq!((report.links, report.dead), (1, vec![]));
        }
    }

    #[test]
    fn a_dead_link_is_reported_with_its_reason() {
        let links = [
            ("gone.md", "no such file"),
            ("#top", "no such heading"),
            ("a%20b.md#comment", "no such heading"),
            ("a%20b.md#twice-2", "no such heading"),
            ("page.html#text", "no such heading"),
            ("page.html#comment", "no such heading"),
            ("explorer.html#count", "no such level"),
            ("explorer.html#counter:swap", "no such repair"),
            ("explorer.html#counter/111", "step 3: Thread 1 has finished"),
        ];
        for (link, why) in links {
            for Report { dead, .. } in in_each_form(link) {
                assert!(dead.len() == 1 && dead[0].contains(why), "{link}: {dead:?}");
            }
        }
        assert_eq!(checked("from.html", "<script src=\"gone.js\"></script>").dead.len(), 1);
    }

    #[test]
    fn code_and_other_sites_are_not_followed() {
        assert_eq!(checked("from.md", "`[a](gone.md)` [b](https://example.org/x)").links, 0);
        assert_eq!(checked("from.html", "<script>'<a href=\"gone\">'</script>").links, 0);
    }
}
