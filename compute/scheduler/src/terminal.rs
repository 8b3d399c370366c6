//! Connects this process's standard streams to a session.

use crate::api::{SessionInput, SessionOutput, SessionRequest};
use crate::app_api::Operation;
use crate::cli::Remote;
use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::termios::{self, OptionalActions, Termios};
use std::io::{IsTerminal, Write, stderr, stdin, stdout};
use stead_module::Failure;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Ctrl-], which leaves a console.
const ESCAPE: u8 = 0x1d;

/// Restores the terminal when dropped.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> Option<Self> {
        let original = termios::tcgetattr(stdin()).ok()?;
        let mut raw = original.clone();
        raw.make_raw();
        termios::tcsetattr(stdin(), OptionalActions::Now, &raw).ok().map(|()| Self(original))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}

type Outputs<'a> = [&'a mut (dyn Write + Send); 2];

/// The rows and columns, if both standard streams are a terminal that may be used.
fn terminal_size(is_allowed: bool) -> Option<[u16; 2]> {
    let size = termios::tcgetwinsize(stdout()).ok().filter(|_| is_allowed && stdin().is_terminal())?;
    Some([size.ws_row, size.ws_col])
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
        let (is_console, terminal) = (command.is_empty(), terminal_size(allow_terminal));
        let session: String = self
            .client
            .post(self.url(name).segment("sessions"), &SessionRequest { target, command, terminal })
            .await?;
        let _raw = terminal.and_then(|_| RawMode::enter());
        self.connect_session(name, &session, is_console, tokio::io::stdin(), [&mut stdout(), &mut stderr()])
            .await
    }

    /// Runs the command of a one-off instance on this process's standard streams. Returns the exit code.
    pub async fn run_one_off(
        &self,
        name: &str,
        target: &str,
        entrypoint: Option<Vec<String>>,
        command: Vec<String>,
        allow_terminal: bool,
    ) -> Result<u8, Failure> {
        let terminal = terminal_size(allow_terminal);
        let _raw = terminal.and_then(|_| RawMode::enter());
        let operation = Operation::Run { entrypoint, command, terminal };
        self.operate(name, target, operation, tokio::io::stdin(), [&mut stdout(), &mut stderr()]).await
    }

    /// Performs an operation with the given input, output and error output. Returns the exit code.
    pub async fn operate(
        &self,
        name: &str,
        target: &str,
        operation: Operation,
        input: impl AsyncRead + Unpin,
        outputs: Outputs<'_>,
    ) -> Result<u8, Failure> {
        let request = serde_json::json!({ "target": target, "operation": operation });
        let session: String = self.client.post(self.url(name).segment("operations"), &request).await?;
        self.connect_session(name, &session, false, input, outputs).await
    }

    async fn connect_session(
        &self,
        name: &str,
        session: &str,
        is_console: bool,
        mut input: impl AsyncRead + Unpin,
        [out, err]: Outputs<'_>,
    ) -> Result<u8, Failure> {
        let exchange = |input: Option<String>, close| async move {
            let url = self.url(name).segment("sessions").segment(session);
            self.client.post::<SessionOutput>(url, &SessionInput { input, close }).await
        };
        let send = async {
            let mut buffer = vec![0; 128 << 10];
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
                let written = out.write_all(&output).and(out.flush()).and(err.write_all(&errors));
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
