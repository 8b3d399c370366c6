//! A minimal RESP2 client, which tells definite failures from unknown outcomes.

use super::Failure;
use crate::chaos::workload::PATIENCE as TIMEOUT;
use crate::sign::Key;
use serde_json::Value;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};

/// An authenticated connection. Drop it after a failure, since a reply may still be pending.
pub struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Connects and authenticates.
    pub fn open(address: SocketAddr, key: &Key) -> Result<Self, Failure> {
        let connect = || {
            let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            stream.set_write_timeout(Some(TIMEOUT))?;
            io::Result::Ok(Self(BufReader::new(stream)))
        };
        let mut connection = connect().map_err(|error| Failure::new("offline", error, false))?;
        connection.call(&["AUTH", &key.access, &key.secret]).map_err(Failure::definite)?;
        Ok(connection)
    }

    /// Sends one command and reads its reply.
    pub fn call(&mut self, words: &[&str]) -> Result<Value, Failure> {
        let bulk = |word: &&str| format!("${}\r\n{word}\r\n", word.len());
        let request = format!("*{}\r\n{}", words.len(), words.iter().map(bulk).collect::<String>());
        self.0.get_mut().write_all(request.as_bytes()).map_err(no_response)?;
        read(&mut self.0)
    }
}

fn no_response(error: io::Error) -> Failure {
    Failure::new("no response", error, true)
}

fn read_line(input: &mut impl BufRead) -> Result<String, Failure> {
    let mut line = String::new();
    input.read_line(&mut line).map_err(no_response)?;
    let line = line.strip_suffix("\r\n").map(str::to_owned);
    line.ok_or_else(|| no_response(io::ErrorKind::UnexpectedEof.into()))
}

/// Reads a reply whose strings have no line breaks.
pub fn read(input: &mut impl BufRead) -> Result<Value, Failure> {
    let line = read_line(input)?;
    let (kind, text) = line.split_at_checked(1).unwrap_or_default();
    match (kind, text.parse::<i64>()) {
        ("+", _) => Ok(text.into()),
        (":", Ok(number)) => Ok(number.into()),
        ("$" | "*", Ok(-1)) => Ok(Value::Null),
        ("$", Ok(_)) => read_line(input).map(Value::from),
        ("*", Ok(length)) => (0..length).map(|_| read(input)).collect(),
        ("-", _) => {
            let code = text.split(' ').next().unwrap_or_default();
            // A generic error is counted by its whole message.
            Err(Failure::new(if code == "ERR" { text } else { code }, text, code == "OUTCOMEUNKNOWN"))
        }
        _ => Err(Failure::new("invalid reply", line, true)),
    }
}
