//! Tests `verdict-sim play` over HTTP and in a headless browser. Without Chromium the browser tests
//! are skipped, except in `.ci/run`, where they fail.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::{Value, json};

const SIM: &str = env!("CARGO_BIN_EXE_verdict-sim");

/// A child process that is killed at the end of the test.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

struct Server {
    _process: Process,
    address: String,
}

impl Server {
    fn start(args: &[&Path]) -> Self {
        let child = Command::new(SIM).arg("play").args(args).stdout(Stdio::piped()).spawn();
        let mut process = Process(child.expect("the simulator starts"));
        let mut line = String::new();
        let stdout = process.0.stdout.as_mut().expect("stdout is piped");
        BufReader::new(stdout).read_line(&mut line).expect("the simulator prints text");
        let address = line.split('/').nth(2).expect("the simulator prints its URL").to_owned();
        Self { _process: process, address }
    }

    /// Sends `POST /step` with these headers and returns the status code.
    fn status(&self, headers: &str) -> String {
        let mut stream = TcpStream::connect(&self.address).expect("the server listens");
        let request = format!("POST /step HTTP/1.1\r\n{headers}\r\nContent-Length: 4\r\n\r\nwait");
        stream.write_all(request.as_bytes()).expect("the server reads the request");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("the server responds");
        response.split(' ').nth(1).expect("the response has a status").to_owned()
    }
}

#[test]
fn foreign_host_or_origin_is_rejected() {
    let server = Server::start(&[]);
    let own = &server.address;
    assert_eq!(server.status("Host: example.com"), "403");
    assert_eq!(server.status("Accept: */*"), "403");
    assert_eq!(server.status(&format!("Host: {own}\r\nOrigin: http://example.com")), "403");
    assert_eq!(server.status(&format!("Host: {own}\r\nOrigin: null")), "403");
    assert_eq!(server.status(&format!("Host: {own}\r\nOrigin: http://{own}")), "200");
}

#[test]
fn oversized_request_is_rejected() {
    let server = Server::start(&[]);
    let headers = format!("Host: {}\r\nContent-Length: {}", server.address, u64::MAX);
    assert_eq!(server.status(&headers), "413");
}

#[test]
fn non_loopback_address_is_rejected() {
    let output = Command::new(SIM).args(["play", "--listen", "0.0.0.0:0"]).output();
    let output = output.expect("the simulator starts");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("is not a loopback address"));
}

fn find_browser() -> Option<PathBuf> {
    let names = ["chromium", "chromium-browser", "google-chrome"];
    let dirs = ["/usr/bin", "/usr/local/bin", "/snap/bin"];
    let mut all = dirs.iter().flat_map(|dir| names.map(|name| Path::new(dir).join(name)));
    let found = all.find(|path| path.exists());
    if found.is_none() {
        assert!(std::env::var_os("VERDICT_REQUIRE_BROWSER").is_none(), "Chromium is not installed");
        let test = std::thread::current().name().unwrap_or_default().to_owned();
        // Unlike `eprintln!`, this is shown for a passing test.
        writeln!(std::io::stderr(), "SKIPPED: {test} needs Chromium").expect("stderr is open");
    }
    found
}

/// A browser that is controlled through the DevTools protocol.
struct Browser {
    process: Process,
    responses: BufReader<ChildStdout>,
    next_id: u64,
}

impl Browser {
    fn start(path: &Path, profile: &Path) -> Self {
        // The browser reads commands from descriptor 3 and responds on descriptor 4.
        let child = Command::new("sh")
            .args(["-c", "exec \"$@\" 3<&0 4>&1 >/dev/null 2>&1", "sh"])
            .arg(path)
            .args(["--headless", "--no-sandbox", "--disable-gpu", "--no-first-run"])
            .args(["--disable-background-networking", "--disable-component-update"])
            .args(["--disable-sync", "--window-size=1400,900", "--remote-debugging-pipe"])
            .arg(format!("--user-data-dir={}", profile.display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut process = Process(child.expect("the browser starts"));
        let responses = BufReader::new(process.0.stdout.take().expect("stdout is piped"));
        Self { process, responses, next_id: 0 }
    }

    fn call(&mut self, mut command: Value) -> Value {
        self.next_id += 1;
        command["id"] = self.next_id.into();
        let stdin = self.process.0.stdin.as_mut().expect("stdin is piped");
        stdin.write_all(format!("{command}\0").as_bytes()).expect("the browser reads commands");
        loop {
            let mut bytes = Vec::new();
            self.responses.read_until(0, &mut bytes).expect("the browser responds");
            bytes.pop();
            let mut message: Value =
                serde_json::from_slice(&bytes).expect("the browser sends JSON");
            if message["id"] == self.next_id {
                assert!(message["error"].is_null(), "{command}: {message}");
                return message["result"].take();
            }
        }
    }
}

/// Helpers for the scripts. They act on the page only by clicking.
const PRELUDE: &str = "
    const one = (selector) => document.querySelector(selector);
    const texts = (selector) => [...document.querySelectorAll(selector)].map((it) => it.textContent);
    const until = async (condition) => {
      for (const end = Date.now() + 60000; !condition(); await new Promise((go) => setTimeout(go, 20))) {
        if (Date.now() > end) throw new Error(`timed out: ${condition}`);
      }
    };
    const idle = () => until(() => document.body?.ariaBusy === 'false');
    const click = (selector) => (one(selector).click(), idle());
    const step = (text) => click(`button[data-step^='${text}']`);
    await idle();";

/// Runs the body of an async function in the page and returns its result, or `None` if no browser
/// is installed.
fn run_script(server: &Server, script: &str) -> Option<Value> {
    let port = server.address.rsplit(':').next().expect("the address has a port");
    let profile = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("play-browser-{port}"));
    let mut browser = Browser::start(&find_browser()?, &profile);
    let target =
        browser.call(json!({"method": "Target.createTarget", "params": {"url": "about:blank"}}));
    let params = json!({"targetId": target["targetId"], "flatten": true});
    let session = browser.call(json!({"method": "Target.attachToTarget", "params": params}));
    let mut call = |method: &str, params: Value| {
        browser.call(json!({"sessionId": session["sessionId"], "method": method, "params": params}))
    };
    call("Page.navigate", json!({"url": format!("http://{}/", server.address)}));
    let expression = format!("(async () => {{ {PRELUDE} {script} }})()");
    let params = json!({"expression": expression, "awaitPromise": true, "returnByValue": true});
    let mut result = call("Runtime.evaluate", params);
    drop(browser);
    // Leftovers are in the build directory.
    let _ = std::fs::remove_dir_all(&profile);
    assert!(result["exceptionDetails"].is_null(), "{result}");
    Some(result["result"]["value"].take())
}

#[test]
fn four_clicks_on_the_guide_fence_the_zombie() {
    let script = "
        const badges = [];
        for (let clicks = 0; clicks < 4; clicks += 1) {
          await click('#guide button');
          badges.push(texts('#clients .badge').join());
        }
        await until(() => !one('iframe.loading'));
        const timeline = one('iframe').contentDocument;
        return [badges, texts('#guide.done').length, texts('.batch b'), texts('#oracles .good').length,
          timeline.querySelector('#picture').dataset.drawn > 5,
          timeline.querySelector('#story').textContent.includes('PRODUCER_FENCED')];";
    let Some(seen) = run_script(&Server::start(&[]), script) else { return };
    let badges = ["", "zombie", "zombie", "PRODUCER_FENCED"];
    assert_eq!(seen, json!([badges, 1, ["record 1", "ABORT"], 1, true, true]));
}

#[test]
fn run_saved_from_the_page_replays() {
    let script = "
        await step('t1: commit');
        await step('lose-request t1 EndTxn');
        await step('crash-broker b0');
        await click('#undo');
        await click('#next');
        let saved;
        URL.createObjectURL = (blob) => ((saved = blob), '#');
        HTMLAnchorElement.prototype.click = () => {};
        await click('#save');
        return saved.text();";
    let Some(seen) = run_script(&Server::start(&[]), script) else { return };
    let text = seen.as_str().expect("the page saves text");
    let steps = "\"lose-request t1 EndTxn request #1\",\n    \"deliver t1 EndTxn request #2\",\n]";
    assert!(text.contains(steps), "{text}");
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("play-saved.toml");
    std::fs::write(&file, text).expect("the build directory is writable");
    let output = Command::new(SIM).arg("replay").arg(&file).output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn scenario_text_is_not_parsed_as_markup() {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("play-markup.toml");
    let text = "title = '<u>title</u>'\n[[client]]\nkind = 'v2'\nid = '<u>id</u>'\n";
    std::fs::write(&file, text).expect("the build directory is writable");
    let script = "
        await step('c1: begin');
        await step('advance-clock 100');
        return [texts('h1'), texts('td')[0], texts('u')];";
    let Some(seen) = run_script(&Server::start(&[&file]), script) else { return };
    assert_eq!(seen, json!([["<u>title</u>"], "<u>id</u>", []]));
}

#[test]
fn paused_member_becomes_a_zombie_beside_its_pending_offset() {
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("play-group.toml");
    let text = "title = 't'\n[[topic]]\nname = 'orders'\nrecords = ['order']\n[[topic]]\nname = 'out'\n\
        [[service]]\nname = 'billing'\nreads = ['orders']\nwrites = ['out']\ninstances = 2\nstart_ms = [0, 200]";
    std::fs::write(&file, text).expect("the build directory is writable");
    let script = "
        const group = () => texts('#groups p').join(' | ');
        while (!group().includes('pending: orders-0')) await click('#next');
        const seen = [texts('#groups .faint')[0], texts('#clients .faint')[1], texts('.batch b')];
        await step('pause-client billing-1');
        await step('advance-clock 1000');
        await step('advance-clock 1000');
        seen.push(texts('#clients .badge'), group());
        await step('resume-client billing-1');
        await step('crash-client billing-1');
        await step('advance-clock 10000');
        return [...seen, texts('#groups p')[1], texts('#oracles .good').length];";
    let Some(seen) = run_script(&Server::start(&[&file]), script) else { return };
    let expected = json!([
        "on b0 · generation 1",
        "reads orders-0 at offset 1 · transactional ID billing-1, epoch 0",
        ["order", "order → out"],
        ["paused", "zombie"],
        "billing-2: orders-0 | committed: none · pending: orders-0 at 1 (producer 1)",
        "committed: orders-0 at 1 · pending: none",
        1
    ]);
    assert_eq!(seen, expected);
}

#[test]
fn output_partition_of_a_service_is_visible_without_scrolling() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../scenarios/catalogue/side-effect-in-transaction.found.toml");
    let script = "
        await step('next-fault');
        await step('advance-clock 10000');
        const state = document.querySelector('#partitions').parentElement;
        return [texts('#partitions .log').length, state.scrollHeight - state.clientHeight];";
    let Some(seen) = run_script(&Server::start(&[&file]), script) else { return };
    assert_eq!(seen, json!([2, 0]));
}

#[test]
fn key_takes_a_step_after_the_menu_and_after_a_click_in_the_timeline() {
    let script = "
        const press = async (target) => {
          const event = new KeyboardEvent('keydown', { key: 'n', bubbles: true, cancelable: true });
          target.dispatchEvent(event);
          await idle();
          return [event.defaultPrevented, texts('#steps li').length];
        };
        const inMenu = await press(one('#failure'));
        await until(() => !one('iframe.loading'));
        return [inMenu, await press(one('iframe').contentDocument.body)];";
    let Some(seen) = run_script(&Server::start(&[]), script) else { return };
    assert_eq!(seen, json!([[true, 4], [true, 5]]));
}

#[test]
fn undo_takes_back_one_step_after_another_tab_has_taken_several() {
    let script = "
        for (let count = 0; count < 4; count += 1) await fetch('step', { method: 'POST', body: 'advance-clock 1' });
        await click('#undo');
        return texts('#steps li').length;";
    let Some(seen) = run_script(&Server::start(&[]), script) else { return };
    assert_eq!(seen, json!(6));
}

#[test]
fn guide_describes_no_abort_after_a_commit() {
    let script = "
        const seen = [];
        for (const next of ['t1: commit', 'new-instance t1', 'advance-clock 100', 'advance-clock 100']) {
          await step(next);
          seen.push(texts('#guide button').length);
        }
        return seen;";
    let Some(seen) = run_script(&Server::start(&[]), script) else { return };
    assert_eq!(seen, json!([0, 0, 0, 0]));
}

#[test]
fn focus_stays_on_a_button_after_a_step() {
    let script = "
        one('button[data-step^=\"t1: send p0\"]').focus();
        await step('t1: send p0');
        return document.activeElement.dataset.step;";
    let Some(seen) = run_script(&Server::start(&[]), script) else { return };
    assert_eq!(seen, json!("t1: send p0"));
}

#[test]
fn timeline_of_an_unfinished_run_claims_no_result() {
    let script = "
        await until(() => !one('iframe.loading'));
        return one('iframe').contentDocument.querySelector('#findings').textContent;";
    let Some(seen) = run_script(&Server::start(&[]), script) else { return };
    assert!(seen.as_str().unwrap().contains("unfinished"), "{seen}");
}
