//! The serial port of a simulated machine, and the BMC's SSH shell from which a user opens that
//! serial console.

#![cfg_attr(
    not(feature = "ssh"),
    expect(dead_code, reason = "only SSH reaches the shell")
)]

/// Returns the machine's output for a keystroke: an echo, or a login prompt for Enter. The machine
/// prints nothing else.
pub(crate) const fn echo_of(key: &u8) -> &[u8] {
    match key {
        b'\r' => b"\r\n\x1b[32msimulated\x1b[m login: ",
        0x08 | 0x7F => b"\x08 \x08",
        key => std::slice::from_ref(key),
    }
}

/// The key Ctrl-^, which leaves the serial console just as the vendor's escape sequence does. The
/// key simulates a custom escape key that an operator has configured in the BMC.
const OWN_ESCAPE: u8 = 0x1E;

/// The shell of a BMC. It has two commands: the vendor's command that opens the serial console, and
/// `power on`.
#[derive(Default)]
pub(crate) struct Shell {
    pub(crate) prompt: &'static str,
    command: &'static str,
    greeting: &'static str,
    escape: &'static str,
    line: Vec<u8>,
    last: u8,
    pub(crate) in_console: bool,
    pub(crate) wants_power: bool,
}

impl Shell {
    /// Creates the shell of a vendor. `vendor` is the name of the vendor's file in
    /// `crates/clients/bmc/vendors`, such as `idrac`.
    pub(crate) fn of(vendor: &str) -> Self {
        let (prompt, command, greeting, escape) = match vendor {
            "idrac" => (
                "\r\nracadm>>",
                "console com2",
                "\r\nConnected to Serial Device 2. To end type: ^\\\r\n",
                "\x1c",
            ),
            "ilo" => (
                "\r\n</>hpiLO-> ",
                "vsp",
                "\r\nPress 'ESC (' to return to the CLI Session.\r\n",
                "\x1b(",
            ),
            "xcc" => ("\r\nsystem> ", "console 1", "\r\n", "\x1b("),
            "supermicro" => (
                "\r\n-> ",
                "start",
                "\r\npress <Enter>, <Esc>, and then <T> to terminate session\r\n",
                "\x1bT",
            ),
            _ => ("\r\n$ ", "console", "\r\n", "~."),
        };
        Self {
            prompt,
            command,
            greeting,
            escape,
            ..Self::default()
        }
    }

    /// Runs a command, and returns what it prints.
    pub(crate) fn run(&mut self, line: &[u8]) -> &'static [u8] {
        self.wants_power |= line == b"power on";
        self.in_console = line == self.command.as_bytes();
        if self.in_console {
            self.greeting
        } else {
            self.prompt
        }
        .as_bytes()
    }

    /// Handles a keystroke, and returns the output.
    pub(crate) fn press<'a>(&mut self, key: &'a u8) -> &'a [u8] {
        let pair = [std::mem::replace(&mut self.last, *key), *key];
        if self.in_console {
            if *key == OWN_ESCAPE || pair.ends_with(self.escape.as_bytes()) {
                return self.run(b"");
            }
        } else if *key == b'\r' {
            let line = std::mem::take(&mut self.line);
            return self.run(&line);
        } else if self.line.len() < 80 {
            self.line.push(*key);
        }
        echo_of(key)
    }
}
