//! Tests the form of the chapters in `docs/src/course`.

use std::fs;

use pulldown_cmark::{Event, Parser, Tag};

use crate::root;

/// Returns the name, without `.md`, and the text of each chapter, in their order.
pub(crate) fn chapters() -> Vec<(String, String)> {
    let mut chapters = Vec::new();
    for entry in fs::read_dir(root().join("docs/src/course")).unwrap() {
        let entry = entry.unwrap();
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".md") {
            let page = fs::read_to_string(entry.path()).unwrap();
            chapters.push((name.to_owned(), page.replace("\r\n", "\n")));
        }
    }
    chapters.sort();
    assert!(!chapters.is_empty(), "found no chapters");
    chapters
}

/// Returns the title and the text of each section.
fn sections(page: &str) -> Vec<(&str, &str)> {
    page.split("\n## ").skip(1).filter_map(|section| section.split_once('\n')).collect()
}

#[test]
fn every_chapter_has_a_picture_and_every_picture_a_text() {
    for (name, page) in chapters() {
        let events: Vec<_> = Parser::new(&page).collect();
        let is_picture = |pair: &&[Event]| matches!(pair[0], Event::Start(Tag::Image { .. }));
        let pictures: Vec<_> = events.windows(2).filter(is_picture).collect();
        assert!(!pictures.is_empty(), "{name} has no picture");
        for pair in pictures {
            assert!(!matches!(pair[1], Event::End(_)), "{name} has a picture without alt text");
        }
    }
}

#[test]
fn every_chapter_ends_with_two_or_three_things_to_read() {
    for (name, page) in chapters() {
        let (title, text) = sections(&page).pop().unwrap_or_default();
        assert_eq!(title, "Further reading", "{name}");
        let items = text.lines().filter(|line| line.starts_with("- ")).count();
        assert!((2..=3).contains(&items), "{name} lists {items} things to read");
    }
}

#[test]
fn every_level_of_the_explorer_is_in_its_chapter() {
    let chapters = chapters();
    for level in explorer::levels() {
        let (name, page) = chapters.iter().find(|(name, _)| name == level.chapter).unwrap();
        let tag = format!("\n<div class=\"explorer\" data-level=\"{}\">", level.name);
        assert!(page.contains(&tag), "{name} lacks the level {}", level.name);
    }
}

#[test]
fn every_chapter_has_its_number_and_a_link_to_the_next() {
    let summary = fs::read_to_string(root().join("docs/src/SUMMARY.md")).unwrap();
    let mut entries = summary.lines().filter(|line| line.contains("(course/"));
    let mut previous: Option<String> = None;
    for (number, (name, page)) in (1..).zip(chapters()) {
        assert!(name.starts_with(&format!("{number:02}-")), "{name}");
        let title = page.lines().next().unwrap().strip_prefix(&format!("# {number}. "));
        let title = title.unwrap_or_else(|| panic!("the title of {name} lacks its number"));
        assert_eq!(entries.next().unwrap(), format!("{number}. [{title}](course/{name}.md)"));
        let link = format!("Next: [{number}. {title}]({name}.md)\n");
        assert!(previous.is_none_or(|page| page.ends_with(&link)), "no chapter ends with {link}");
        previous = Some(page);
    }
}

#[test]
fn every_term_of_the_glossary_is_in_the_chapter_that_it_links_to() {
    let glossary = fs::read_to_string(root().join("docs/src/glossary.md")).unwrap();
    let rows: Vec<_> = glossary.lines().filter_map(|line| line.strip_prefix("| [")).collect();
    assert!(!rows.is_empty(), "found no terms");
    let chapters = chapters();
    for row in rows {
        let (term, link) = row.split_once("](course/").unwrap();
        let (name, page) = chapters.iter().find(|(name, _)| link.starts_with(name)).unwrap();
        let bold = format!("**{}", term.to_lowercase());
        let is_defined = page.replace('\n', " ").to_lowercase().contains(&bold);
        assert!(is_defined, "{name} does not have {term:?} in bold");
    }
}
