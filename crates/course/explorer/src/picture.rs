//! Draws plain data as SVG: a run as a [`Timeline`], and figures as a [`Chart`].
//!
//! A picture needs no other file. It is laid out for a phone, and has a light and a dark palette,
//! between which the viewer's `prefers-color-scheme` chooses.
//!
//! ```
//! use explorer::picture::{Event, Timeline};
//!
//! let mut timeline = Timeline::new("Two holders", ["Ada", "Ben"]);
//! timeline.events.push(Event { holders: vec![0], ..Event::new(0, "enters") });
//! timeline.events.push(Event { holders: vec![0, 1], is_bad: true, ..Event::new(1, "enters") });
//! timeline.fault = "Both are inside.".to_owned();
//! assert!(timeline.to_svg().starts_with("<svg"));
//! ```

#![allow(clippy::exhaustive_structs, reason = "callers write the data as literals")]

use lockset_trace::internal::{BOLD, escaped, lines};

/// A run. Time runs downwards, and each actor has a column.
///
/// With up to three actors, the text of an event stands in its actor's column. With more, the
/// columns are narrow, and the text stands beside them.
#[derive(Clone, Debug)]
pub struct Timeline {
    /// The heading.
    pub title: String,
    /// The name of each actor.
    pub actors: Vec<String>,
    /// The steps, in their order.
    pub events: Vec<Event>,
    /// What is wrong at the end, or an empty string.
    pub fault: String,
    /// What the legend says of [`Event::holders`].
    pub holding: String,
    /// What the legend says of [`Event::sleepers`].
    pub sleeping: String,
}

/// One step of a [`Timeline`]. Actors are indices into [`Timeline::actors`].
#[derive(Clone, Debug, Default)]
pub struct Event {
    /// The actor that takes the step.
    pub actor: usize,
    /// What the actor does, as a sentence without its subject: `reads 0`.
    pub text: String,
    /// A remark below the text, such as `counter: 1`, or an empty string.
    pub note: String,
    /// The actors that hold the lock after the step.
    pub holders: Vec<usize>,
    /// The actors that sleep or wait after the step. A holder may be among them.
    pub sleepers: Vec<usize>,
    /// The actors that have finished or died. Their lines are not drawn after the step.
    pub ended: Vec<usize>,
    /// Whether this is the step that goes wrong.
    pub is_bad: bool,
}

/// Groups of horizontal bars.
///
/// ```
/// use explorer::picture::{Bar, Chart, Group};
///
/// let bars = vec![Bar { is_highlighted: true, ..Bar::new("yours", 7.5) }, Bar::new("std", 5.0)];
/// let group = Group { title: "One thread".to_owned(), unit: "ns".to_owned(), bars };
/// let chart = Chart { title: "Lock and unlock".to_owned(), groups: vec![group] };
/// assert!(chart.to_svg().contains("7.5 ns"));
/// ```
#[derive(Clone, Debug)]
pub struct Chart {
    /// The heading.
    pub title: String,
    /// The groups, from top to bottom.
    pub groups: Vec<Group>,
}

/// Bars that share a unit and a linear scale, which starts at zero.
#[derive(Clone, Debug)]
pub struct Group {
    /// The heading, or an empty string.
    pub title: String,
    /// What follows each value, such as `ns`.
    pub unit: String,
    /// The bars, from top to bottom.
    pub bars: Vec<Bar>,
}

/// One figure of a [`Chart`].
#[derive(Clone, Debug)]
pub struct Bar {
    /// What was measured.
    pub label: String,
    /// The figure. If it is not a positive, finite number, the bar has no length.
    pub value: f64,
    /// Whether the bar stands out from the others.
    pub is_highlighted: bool,
}

impl Timeline {
    /// Creates a timeline without events, whose legend says "holds the lock" and "sleeps".
    pub fn new(
        title: impl Into<String>,
        actors: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        Self {
            title: title.into(),
            actors: actors.into_iter().map(Into::into).collect(),
            events: Vec::new(),
            fault: String::new(),
            holding: "holds the lock".to_owned(),
            sleeping: "sleeps".to_owned(),
        }
    }

    /// Returns the picture as an SVG document.
    ///
    /// # Panics
    ///
    /// Panics if [`Event::actor`] is not the index of an actor.
    #[must_use]
    pub fn to_svg(&self) -> String {
        let mut canvas = Canvas::new(&self.title);
        let tops = self.draw_names(&mut canvas);
        let mut dots = Vec::new();
        for event in &self.events {
            dots.push(canvas.y + 4 + LINE / 2);
            self.draw_event(&mut canvas, event);
        }
        canvas.y += 14;
        for (actor, top) in tops.into_iter().enumerate() {
            self.draw_line(&mut canvas, actor, top, &dots);
        }
        for (event, y) in self.events.iter().zip(dots) {
            let x = self.line_x(event.actor);
            let colour = if event.is_bad { "bad".to_owned() } else { colour(event.actor) };
            canvas.add(format!(r#"<circle class="dot {colour}" cx="{x}" cy="{y}" r="4"/>"#));
        }
        if !self.fault.is_empty() {
            canvas.y += 8;
            canvas.boxed(MARGIN, INNER, |canvas| {
                canvas.paragraph(MARGIN + 6, INNER - 12, "bold bad", &self.fault);
            });
        }
        self.draw_legend(&mut canvas);
        canvas.finish()
    }

    fn has_wide_columns(&self) -> bool {
        self.actors.len() <= 3
    }

    fn column_width(&self) -> usize {
        let count = self.actors.len().max(1);
        if self.has_wide_columns() { INNER / count } else { (INNER / 2 / count).min(16) }
    }

    fn line_x(&self, actor: usize) -> usize {
        MARGIN + 5 + actor * self.column_width()
    }

    /// Draws the name of each actor, and returns where each actor's line starts.
    fn draw_names(&self, canvas: &mut Canvas) -> Vec<usize> {
        let top = canvas.y;
        let mut bottoms = Vec::new();
        for (actor, name) in self.actors.iter().enumerate() {
            let x = self.line_x(actor) - 5;
            let mut width = WIDTH - MARGIN - x;
            if self.has_wide_columns() {
                canvas.y = top;
                width = self.column_width() - 4;
            }
            canvas.paragraph(x, width, &format!("bold {}", colour(actor)), name);
            bottoms.push(canvas.y + 2);
        }
        canvas.y = bottoms.iter().copied().max().unwrap_or(top) + 2;
        bottoms
    }

    fn draw_event(&self, canvas: &mut Canvas, event: &Event) {
        let name = &self.actors[event.actor];
        let (x, width, text) = if self.has_wide_columns() {
            (self.line_x(event.actor) + 11, self.column_width() - 14, event.text.clone())
        } else {
            let x = self.line_x(self.actors.len());
            (x, WIDTH - MARGIN - x, format!("{name} {}", event.text))
        };
        let draw = |canvas: &mut Canvas| {
            canvas.paragraph(x, width, if event.is_bad { "bad" } else { "" }, &text);
            canvas.paragraph(x, width, "dim", &event.note);
        };
        if event.is_bad {
            canvas.boxed(x - 4, width + 3, draw);
        } else {
            canvas.y += 4;
            draw(canvas);
            canvas.y += 4;
        }
    }

    /// Draws an actor's line from `top` to the cursor. `dots` has the height of each event.
    fn draw_line(&self, canvas: &mut Canvas, actor: usize, top: usize, dots: &[usize]) {
        let x = self.line_x(actor);
        let edges = [&[top], dots, &[canvas.y]].concat();
        let start = Event::default();
        let events: Vec<_> = std::iter::once(&start).chain(&self.events).collect();
        let mut draw = |class: &str, applies: &dyn Fn(&Event) -> bool| {
            let mut from = 0;
            for stretch in events.chunk_by(|one, next| applies(one) == applies(next)) {
                let to = from + stretch.len();
                if applies(stretch[0]) {
                    let path = format!("M{x} {}V{}", edges[from], edges[to]);
                    canvas.add(format!(r#"<path class="{class} {}" d="{path}"/>"#, colour(actor)));
                }
                from = to;
            }
        };
        draw("holds", &|event| event.holders.contains(&actor));
        draw("runs", &|event| !event.sleepers.contains(&actor) && !event.ended.contains(&actor));
        draw("sleeps", &|event| event.sleepers.contains(&actor));
    }

    /// Explains the kinds of line that the picture has.
    fn draw_legend(&self, canvas: &mut Canvas) {
        let has_holder = self.events.iter().any(|event| !event.holders.is_empty());
        let has_sleeper = self.events.iter().any(|event| !event.sleepers.is_empty());
        let keys = [(has_holder, "holds", &self.holding), (has_sleeper, "sleeps", &self.sleeping)];
        canvas.y += 6;
        for (_, class, text) in keys.into_iter().filter(|(is_used, ..)| *is_used) {
            let y = canvas.y + LINE / 2;
            canvas.add(format!(r#"<path class="{class} dim" d="M{} {y}h22"/>"#, MARGIN + 2));
            canvas.paragraph(MARGIN + 32, INNER - 32, "dim", text);
        }
    }
}

impl Event {
    /// Creates a step after which no actor holds the lock or sleeps.
    pub fn new(actor: usize, text: impl Into<String>) -> Self {
        Self { actor, text: text.into(), ..Self::default() }
    }
}

impl Chart {
    /// Returns the picture as an SVG document.
    #[must_use]
    pub fn to_svg(&self) -> String {
        let mut canvas = Canvas::new(&self.title);
        for group in &self.groups {
            canvas.y += 4;
            canvas.paragraph(MARGIN, INNER, "bold", &group.title);
            let longest = group.bars.iter().map(Bar::length).fold(f64::MIN_POSITIVE, f64::max);
            for bar in &group.bars {
                bar.draw(&mut canvas, &group.unit, longest);
            }
            canvas.y += 4;
        }
        canvas.finish()
    }
}

impl Bar {
    /// Creates a bar that is not highlighted.
    pub fn new(label: impl Into<String>, value: f64) -> Self {
        Self { label: label.into(), value, is_highlighted: false }
    }

    fn length(&self) -> f64 {
        if self.value.is_finite() { self.value.max(0.0) } else { 0.0 }
    }

    fn draw(&self, canvas: &mut Canvas, unit: &str, longest: f64) {
        let (text, fill) = if self.is_highlighted { ("bold c1", "c1") } else { ("", "c0") };
        let figure = format!("{} {unit}", number(self.value));
        let figure_width = ((text_width(&figure) as f64 * BOLD) as usize + 2).min(INNER / 2);
        let top = canvas.y + 3;
        canvas.y = top;
        canvas.paragraph(WIDTH - MARGIN, figure_width, &format!("end {text}"), &figure);
        let below_figure = canvas.y;
        canvas.y = top;
        canvas.paragraph(MARGIN, INNER - figure_width - 8, text, &self.label);
        let y = canvas.y.max(below_figure) + 1;
        let mut width = self.length() / longest * INNER as f64;
        if width > 0.0 {
            // A bar that is too short to see would look like zero.
            width = width.max(1.0);
        }
        for (class, width) in [("track", INNER as f64), (fill, width)] {
            let place = format!(r#"x="{MARGIN}" y="{y}" width="{width:.1}" height="10""#);
            canvas.add(format!(r#"<rect class="bar {class}" {place}/>"#));
        }
        canvas.y = y + 14;
    }
}

/// The width of the book's text on a screen of 360 px. There, one unit is one pixel.
const WIDTH: usize = 320;
const MARGIN: usize = 8;
const INNER: usize = WIDTH - 2 * MARGIN;

/// The height of a line of text.
const LINE: usize = 16;

/// Each class of colour sets `--c`. An actor has the same hue as in the explorer.
const STYLE: &str = "\
.picture{--paper:#fff;--text:#1f2328;--dim:#59636e;--rule:#d8dde3;--bad:#b3141f;\
--c0:#174cab;--c1:#a34a00;--c2:#066a51;--c3:#5d2db3;--c4:#8e2273;max-width:100%;height:auto;\
font:12.5px Arial,Helvetica,'Liberation Sans',Roboto,'Noto Sans',sans-serif}
@media(prefers-color-scheme:dark){.picture{--paper:#11151c;--text:#e6edf3;--dim:#a3adb8;\
--rule:#333b46;--bad:#ff8a82;--c0:#79b0ff;--c1:#f0a35e;--c2:#4cc9a4;--c3:#bd9cf8;--c4:#ec8fd0}}
.c0{--c:var(--c0)}.c1{--c:var(--c1)}.c2{--c:var(--c2)}.c3{--c:var(--c3)}.c4{--c:var(--c4)}
.bad{--c:var(--bad)}.dim{--c:var(--dim)}.track{--c:var(--rule);opacity:.45}
.paper{fill:var(--paper);stroke:var(--rule)}
text{fill:var(--c,var(--text))}.bold{font-weight:700}.end{text-anchor:end}
path{stroke:var(--c)}.runs{opacity:.6}.holds{stroke-width:11;opacity:.38}
.sleeps{stroke-width:3;stroke-linecap:round;stroke-dasharray:0 6}
.dot,.bar{fill:var(--c)}
.box{fill:var(--bad);fill-opacity:.09;stroke:var(--bad)}";

/// A picture that grows downwards.
struct Canvas {
    title: String,
    body: String,
    /// The cursor: the top of what is drawn next.
    y: usize,
}

impl Canvas {
    fn new(title: &str) -> Self {
        let mut canvas = Self { title: escaped(title), body: String::new(), y: MARGIN };
        canvas.paragraph(MARGIN, INNER, "bold", title);
        canvas.y += 8;
        canvas
    }

    fn add(&mut self, element: String) {
        self.body += &element;
        self.body.push('\n');
    }

    /// Draws text in lines of at most `width`, and moves the cursor below it.
    fn paragraph(&mut self, x: usize, width: usize, class: &str, text: &str) {
        let width = if class.contains("bold") { (width as f64 / BOLD) as usize } else { width };
        for line in wrapped(text, width) {
            let y = self.y + 12;
            self.add(format!(r#"<text class="{class}" x="{x}" y="{y}">{}</text>"#, escaped(&line)));
            self.y += LINE;
        }
    }

    /// Puts a red box behind what `draw` draws.
    fn boxed(&mut self, x: usize, width: usize, draw: impl FnOnce(&mut Self)) {
        let start = self.body.len();
        let y = self.y + 1;
        self.y += 4;
        draw(self);
        self.y += 4;
        let place = format!(r#"x="{x}" y="{y}" width="{width}" height="{}""#, self.y - y - 1);
        self.body.insert_str(start, &format!("<rect class=\"box\" {place} rx=\"4\"/>\n"));
    }

    fn finish(self) -> String {
        let Self { title, body, y } = self;
        let height = y + MARGIN;
        // Where there is room, the picture is a quarter larger than on a phone.
        let size = format!(r#"width="{}" height="{}""#, WIDTH * 5 / 4, height * 5 / 4);
        let paper = format!(r#"x=".5" y=".5" width="{}" height="{}""#, WIDTH - 1, height - 1);
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"picture\" role=\"img\" {size} \
             viewBox=\"0 0 {WIDTH} {height}\">\n<title>{title}</title>\n<style>\n{STYLE}\n</style>\n\
             <rect class=\"paper\" {paper} rx=\"6\"/>\n{body}</svg>\n"
        )
    }
}

fn colour(actor: usize) -> String {
    format!("c{}", actor % 5)
}

/// Breaks text into lines: at each newline, between words, and inside a word that fits no line.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let wrap = |paragraph| {
        let pieces = words(paragraph).into_iter().flat_map(|word| pieces(&word, width));
        lines(pieces, |line| text_width(line) <= width)
    };
    text.lines().flat_map(wrap).collect()
}

/// Splits text into words. A digit stays with the word before it, as in `Thread 2`, and so does a
/// last word of one letter.
fn words(text: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut rest = text.split_whitespace().peekable();
    while let Some(word) = rest.next() {
        let bare = word.trim_end_matches([',', '.']);
        let clings = bare.len() == 1 && (bare.parse::<u8>().is_ok() || rest.peek().is_none());
        match words.last_mut() {
            Some(last) if clings => *last += &format!(" {word}"),
            _ => words.push(word.to_owned()),
        }
    }
    words
}

/// Splits a word that is too wide after its punctuation, and if need be, into characters. The
/// first piece begins with a space.
fn pieces(word: &str, width: usize) -> Vec<String> {
    if text_width(word) <= width {
        return vec![format!(" {word}")];
    }
    let parts = word.split_inclusive(['.', '_', '(', '/', '-']).flat_map(|part| {
        let is_too_wide = text_width(part) > width;
        part.split_inclusive(move |_| is_too_wide)
    });
    let mut pieces: Vec<String> = parts.map(str::to_owned).collect();
    pieces[0].insert(0, ' ');
    pieces
}

/// Estimates the width of text in the font of [`STYLE`].
fn text_width(text: &str) -> usize {
    lockset_trace::internal::text_width(text, 12.5).ceil() as usize
}

/// Formats a figure: with up to two decimals if it is small, and in groups of three digits if not.
fn number(value: f64) -> String {
    if !value.is_finite() || value < 100.0 {
        let decimals = if value < 1.0 { 2 } else { 1 };
        let text = format!("{value:.decimals$}");
        return text.trim_end_matches('0').trim_end_matches('.').to_owned();
    }
    let mut text = format!("{value:.0}");
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{Bar, Chart, Event, Group, Timeline, number, text_width, wrapped};

    #[test]
    fn text_is_wrapped_without_loss() {
        let text = "calls state.compare_exchange(0, 1) WWWWWWWWWWWWWWWWWWWW 锁锁锁锁锁锁锁锁锁锁";
        let lines = wrapped(text, 86);
        for line in &lines {
            assert!(text_width(line) <= 86, "{line}");
        }
        assert_eq!(lines.concat().replace(' ', ""), text.replace(' ', ""));
        assert_eq!(wrapped("a b\nc", 86), ["a b", "c"]);
        assert_eq!(wrapped("wakes Thread 2", 90), ["wakes", "Thread 2"]);
    }

    #[test]
    fn text_cannot_become_markup() {
        let text = "<b>&\x1b";
        let mut timeline = Timeline::new(text, [text]);
        timeline.events.push(Event { note: text.to_owned(), ..Event::new(0, text) });
        timeline.fault = text.to_owned();
        assert_eq!(timeline.to_svg().matches("&lt;b&gt;&amp;\u{fffd}").count(), 6);
    }

    #[test]
    fn a_holder_is_marked_from_its_step_to_the_next_change() {
        let mut timeline = Timeline::new("", ["Ada", "Ben"]);
        let held = |actor| Event { holders: vec![0], ..Event::new(actor, "step") };
        timeline.events = vec![held(0), held(1), Event::new(0, "releases")];
        let svg = timeline.to_svg();
        let dots: Vec<_> =
            svg.split("cy=\"").skip(1).flat_map(|dot| dot.split('"').next()).collect();
        let bar = format!(r#"class="holds c0" d="M13 {}V{}""#, dots[0], dots[2]);
        assert!(svg.contains(&bar), "{svg}");
        assert!(!svg.contains("holds c1"), "{svg}");
    }

    #[test]
    fn bars_are_in_proportion() {
        let values = [200.0, 50.0, 0.001, 0.0, -1.0, f64::NAN, f64::INFINITY];
        let bars = values.map(|value| Bar::new("", value)).into();
        let group = Group { title: String::new(), unit: String::new(), bars };
        let svg = Chart { title: String::new(), groups: vec![group] }.to_svg();
        let bars = svg.lines().filter(|line| line.contains("bar c0"));
        let widths: Vec<_> = bars.flat_map(|line| line.split('"').nth(7)).collect();
        assert_eq!(widths, ["304.0", "76.0", "1.0", "0.0", "0.0", "0.0", "0.0"]);
    }

    #[test]
    fn figures_are_rounded_and_grouped() {
        let values = [0.0, 0.25, 5.34, 70.0, 100.0, 1880.6, 5_318_031.0];
        assert_eq!(values.map(number), ["0", "0.25", "5.3", "70", "100", "1,881", "5,318,031"]);
    }
}
