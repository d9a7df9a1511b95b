//! Counts a command's sequential round trips, whatever time they take.
//!
//! A relay holds back every TCP handshake and every reply. Once all requests are answered and the client has gone quiet, the
//! relay delivers everything at once, which is one round trip. A stalled client can raise the count, but nothing lowers it.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::Command;
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::paths::serve;
use super::process::Run;

const QUIET: Duration = Duration::from_millis(150);
/// TLS record types (RFC 8446 §5.1).
const CHANGE_CIPHER_SPEC: u8 = 20;
const APPLICATION_DATA: u8 = 23;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cost {
    pub round_trips: usize,
    pub connections: usize,
}

#[derive(Default)]
pub struct Lockstep {
    state: Mutex<State>,
    delivered: Condvar,
}

#[derive(Default)]
struct State {
    round_trips: usize,
    connections: Vec<Connection>,
    last_activity: Option<Instant>,
}

struct Connection {
    client: TcpStream,
    is_established: bool,
    awaits_reply: bool,
    held: Vec<u8>,
}

impl Lockstep {
    /// Returns a port that leads to the TLS server at `port`.
    pub fn relay(self: &Arc<Self>, port: u16) -> u16 {
        let lockstep = Arc::clone(self);
        serve(move |client| lockstep.forward(&client, &TcpStream::connect(("127.0.0.1", port))?))
    }

    pub fn run(&self, command: &mut Command) -> (Run, Cost) {
        let totals = || self.state.lock().map(|state| (state.round_trips, state.connections.len())).unwrap();
        let before = totals();
        let run = thread::scope(|scope| {
            let running = scope.spawn(|| Run::of(command));
            while !running.is_finished() {
                self.deliver_if_quiet();
                thread::sleep(QUIET / 10);
            }
            running.join().unwrap()
        });
        let after = totals();
        (run, Cost { round_trips: after.0 - before.0, connections: after.1 - before.1 })
    }

    fn deliver_if_quiet(&self) {
        let mut state = self.state.lock().unwrap();
        if state.last_activity.is_some_and(|time| time.elapsed() > QUIET)
            && state.connections.iter().all(|it| !it.awaits_reply)
            && state.connections.iter().any(|it| !it.is_established || !it.held.is_empty())
        {
            state.round_trips += 1;
            for connection in &mut state.connections {
                connection.is_established = true;
                // The client may have closed the connection.
                let _ = connection.client.write_all(&std::mem::take(&mut connection.held));
            }
            self.delivered.notify_all();
        }
    }

    fn update(&self, index: usize, change: impl FnOnce(&mut Connection)) {
        let mut state = self.state.lock().unwrap();
        state.last_activity = Some(Instant::now());
        change(&mut state.connections[index]);
    }

    fn forward(&self, client: &TcpStream, server: &TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let mut state = self.state.lock().unwrap();
        let index = state.connections.len();
        state.connections.push(Connection {
            client: client.try_clone()?,
            is_established: false,
            awaits_reply: false,
            held: Vec::new(),
        });
        state.last_activity = Some(Instant::now());
        drop(self.delivered.wait_while(state, |state| !state.connections[index].is_established).unwrap());
        thread::scope(|scope| {
            scope.spawn(|| {
                while let Ok(record) = read_record(server) {
                    self.update(index, |connection| {
                        connection.held.extend(record);
                        connection.awaits_reply = false;
                    });
                }
                client.shutdown(Shutdown::Both)
            });
            let mut has_finished_handshake = false;
            while let Ok(record) = read_record(client) {
                let expects_reply = match record[0] {
                    CHANGE_CIPHER_SPEC => false,
                    // The first encrypted record is the client's Finished message.
                    APPLICATION_DATA => std::mem::replace(&mut has_finished_handshake, true),
                    _ => true,
                };
                self.update(index, |connection| connection.awaits_reply |= expects_reply);
                let _ = { server }.write_all(&record);
            }
            let _ = server.shutdown(Shutdown::Both);
        });
        self.update(index, |connection| (connection.awaits_reply, connection.held) = (false, Vec::new()));
        Ok(())
    }
}

fn read_record(mut stream: &TcpStream) -> io::Result<Vec<u8>> {
    let mut record = vec![0; 5];
    stream.read_exact(&mut record)?;
    record.resize(5 + usize::from(u16::from_be_bytes([record[3], record[4]])), 0);
    stream.read_exact(&mut record[5..])?;
    Ok(record)
}
