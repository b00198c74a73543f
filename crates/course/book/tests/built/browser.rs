//! Drives Chromium by its DevTools protocol: JSON messages on two pipes, each ended by a zero byte.
//!
//! The browser answers an input command after the page has handled the input. So only what follows
//! later needs [`Browser::wait_for`]: a new page, a new address, the clipboard.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use std::{fs, thread};

use serde_json::{Value, json};
use tempfile::NamedTempFile;
use testbed::Chromium;

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(180);

/// The shell connects the descriptors 3 and 4, on which the browser expects its pipes.
const START: &str = r#"exec "$@" --remote-debugging-pipe 3<&0 4>&1 </dev/null >&2"#;

/// The size of the window, in CSS pixels.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Screen {
    pub(crate) width: u32,
    pub(crate) height: u32,
    pub(crate) is_phone: bool,
}

pub(crate) struct Browser {
    process: Child,
    messages: Receiver<Value>,
    session: Option<Value>,
    calls: u64,
    log: NamedTempFile,
    /// Keeps the profile.
    _chromium: Chromium,
}

impl Browser {
    /// Starts a browser with one empty page.
    pub(crate) fn start(screen: Screen) -> Self {
        let chromium = Chromium::new().unwrap();
        let log = NamedTempFile::new().unwrap();
        let browser = chromium.command();
        let mut command = Command::new("sh");
        command.args(["-c", START, "sh"]).arg(browser.get_program()).args(browser.get_args());
        command.stderr(log.reopen().unwrap());
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, messages) = channel();
        thread::spawn(move || {
            let mut messages = output.split(0).map_while(Result::ok);
            messages.try_for_each(|message| sender.send(serde_json::from_slice(&message).unwrap()))
        });
        let mut browser =
            Self { process, messages, session: None, calls: 0, log, _chromium: chromium };
        let page = browser.call("Target.createTarget", json!({ "url": "about:blank" }));
        let target = json!({ "targetId": page["targetId"], "flatten": true });
        browser.session = Some(browser.call("Target.attachToTarget", target)["sessionId"].take());
        browser.call("Page.enable", json!({}));
        browser.call("Runtime.enable", json!({}));
        browser.call("Emulation.setFocusEmulationEnabled", json!({ "enabled": true }));
        let Screen { width, height, is_phone } = screen;
        let metrics =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": is_phone });
        browser.call("Emulation.setDeviceMetricsOverride", metrics);
        browser
    }

    pub(crate) fn call(&mut self, method: &str, params: Value) -> Value {
        let id = self.send(method, params);
        let mut answer = self.receive(method, |message| message["id"] == id);
        assert!(answer["error"].is_null(), "{method}: {answer}");
        answer["result"].take()
    }

    /// Loads a page anew, even if only the part after `#` is new, and waits until its layout rests.
    pub(crate) fn open(&mut self, url: &str) {
        for url in ["about:blank", url] {
            // The events may come before the answer, so the answer is not awaited.
            self.send("Page.navigate", json!({ "url": url }));
            // Events of the browser's first, empty page may still be on their way.
            self.receive(url, |message| {
                let reached = message["params"]["frame"]["url"].as_str().unwrap_or_default();
                message["method"] == "Page.frameNavigated" && reached.get(..5) == url.get(..5)
            });
            self.receive(url, |message| message["method"] == "Page.loadEventFired");
        }
        self.rest();
    }

    /// Runs a script in each later page, before the page's own scripts.
    pub(crate) fn prepare(&mut self, script: &str) {
        self.call("Page.addScriptToEvaluateOnNewDocument", json!({ "source": script }));
    }

    /// Evaluates JavaScript, and waits for the result if it is a promise.
    pub(crate) fn eval(&mut self, script: &str) -> Value {
        let params = json!({ "expression": script, "returnByValue": true, "awaitPromise": true });
        let mut answer = self.call("Runtime.evaluate", params);
        assert!(answer["exceptionDetails"].is_null(), "{script}: {answer}");
        answer["result"]["value"].take()
    }

    /// Checks a condition in each frame until it is true.
    pub(crate) fn wait_for(&mut self, condition: &str) {
        let start = Instant::now();
        while self.eval(&format!("new Promise(requestAnimationFrame).then(() => {condition})"))
            != true
        {
            assert!(start.elapsed() < LIMIT, "never true: {condition}");
        }
    }

    /// Returns the text of each element that a selector finds.
    pub(crate) fn texts(&mut self, selector: &str) -> Vec<String> {
        let all = format!("[...document.querySelectorAll({selector:?})]");
        serde_json::from_value(self.eval(&format!("{all}.map(found => found.textContent)")))
            .unwrap()
    }

    /// Clicks the middle of an element with the mouse.
    pub(crate) fn click(&mut self, selector: &str) {
        let (x, y) = self.aim(selector);
        for kind in ["mousePressed", "mouseReleased"] {
            let event = json!({ "type": kind, "x": x, "y": y, "button": "left", "clickCount": 1 });
            self.call("Input.dispatchMouseEvent", event);
        }
    }

    /// Presses `Tab`, `Enter` or the key of a character.
    pub(crate) fn press(&mut self, key: &str) {
        let (code, text) = match key {
            "Tab" => (9, ""),
            "Enter" => (13, "\r"),
            _ => (key.as_bytes()[0].to_ascii_uppercase(), key),
        };
        for (kind, text) in [("keyDown", text), ("keyUp", "")] {
            let event =
                json!({ "type": kind, "key": key, "text": text, "windowsVirtualKeyCode": code });
            self.call("Input.dispatchKeyEvent", event);
        }
    }

    /// Scrolls an element into view, and returns its middle. Fails if another element covers it.
    fn aim(&mut self, selector: &str) -> (Value, Value) {
        let element = format!("document.querySelector({selector:?})");
        self.eval(&format!("{element}.scrollIntoView({{ block: 'center', behavior: 'instant' }})"));
        self.rest();
        let mut point = self.eval(&format!(
            "{{ const box = {element}.getClientRects()[0];
                const [x, y] = [box.x + box.width / 2, box.y + box.height / 2];
                [x, y, {element}.contains(document.elementFromPoint(x, y))] }}"
        ));
        assert_eq!(point[2], true, "{selector} is covered");
        (point[0].take(), point[1].take())
    }

    fn rest(&mut self) {
        self.wait_for("document.fonts.status === 'loaded' && !document.getAnimations().length");
    }

    fn send(&mut self, method: &str, params: Value) -> u64 {
        self.calls += 1;
        let mut message = json!({ "id": self.calls, "method": method, "params": params });
        if let Some(session) = &self.session {
            message["sessionId"] = session.clone();
        }
        // If the browser has ended, `receive` reports that, with the browser's log.
        let _ = self.process.stdin.as_mut().unwrap().write_all(format!("{message}\0").as_bytes());
        self.calls
    }

    /// Returns the next message that is wanted. Fails if a script of the page throws an exception.
    fn receive(&mut self, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        loop {
            let message = self.messages.recv_timeout(LIMIT).unwrap_or_else(|error| {
                let log = fs::read_to_string(&self.log).unwrap();
                panic!("{what}: no answer from chromium-headless-shell ({error}):\n{log}")
            });
            assert_ne!(message["method"], "Runtime.exceptionThrown", "{message:#}");
            if is_wanted(&message) {
                return message;
            }
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The browser also ends when its pipe is closed, in case a script stands in between.
        drop(self.process.stdin.take());
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
