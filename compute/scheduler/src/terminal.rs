//! Connects this process's standard streams to a session.

use crate::api::{SessionInput, SessionOutput, SessionRequest};
use crate::cli::Remote;
use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::termios::{self, OptionalActions, Termios};
use std::io::{IsTerminal, Write, stderr, stdin, stdout};
use stead_module::Failure;
use tokio::io::AsyncReadExt;

/// Ctrl-], which leaves a console.
const ESCAPE: u8 = 0x1d;

/// Restores the terminal when dropped.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> Option<Self> {
        let original = termios::tcgetattr(stdin()).ok()?;
        let mut raw = original.clone();
        raw.make_raw();
        termios::tcsetattr(stdin(), OptionalActions::Now, &raw)
            .ok()
            .map(|()| Self(original))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}

impl Remote<'_> {
    /// Runs a command in an instance, or opens its console if `command` is empty. Returns the exit code.
    pub async fn attach(
        &self,
        name: &str,
        target: String,
        command: Vec<String>,
        allow_terminal: bool,
    ) -> Result<u8, Failure> {
        let (is_console, is_terminal) = (
            command.is_empty(),
            allow_terminal && stdin().is_terminal() && stdout().is_terminal(),
        );
        let terminal = termios::tcgetwinsize(stdout())
            .ok()
            .filter(|_| is_terminal)
            .map(|size| [size.ws_row, size.ws_col]);
        let session: String = self
            .client
            .post(
                self.url(name).segment("sessions"),
                &SessionRequest {
                    target,
                    command,
                    terminal,
                },
            )
            .await?;
        let exchange = async |input: Option<String>, close| {
            self.client
                .post::<SessionOutput>(
                    self.url(name).segment("sessions").segment(&session),
                    &SessionInput { input, close },
                )
                .await
        };
        let _raw = is_terminal.then(RawMode::enter);
        let send = async {
            let (mut buffer, mut input) = (vec![0; 128 << 10], tokio::io::stdin());
            loop {
                let length = input.read(&mut buffer).await.unwrap_or(0);
                if is_console && buffer[..length].contains(&ESCAPE) {
                    return;
                }
                // After an error, the other half reports how the session has ended.
                while (length > 0 || !is_console)
                    && exchange(Some(BASE64_STANDARD.encode(&buffer[..length])), false)
                        .await
                        .is_ok_and(|response| response.busy)
                {}
                if length == 0 {
                    return std::future::pending().await;
                }
            }
        };
        let receive = async {
            loop {
                let SessionOutput { output, exit, .. } = exchange(None, false).await?;
                let [output, errors] = output.map(|text| BASE64_STANDARD.decode(text).unwrap_or_default());
                let written = stdout()
                    .write_all(&output)
                    .and(stdout().flush())
                    .and(stderr().write_all(&errors));
                written.map_err(|error| Failure::io("cannot write the output", &error))?;
                if let Some(code) = exit {
                    return Ok(code as u8);
                }
            }
        };
        tokio::select! {
            () = send => {}
            result = receive => return result,
        }
        exchange(None, true).await.map(|_| 0)
    }
}
