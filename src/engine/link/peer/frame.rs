//! The framing of messages on a link.
//!
//! ```text
//! length u32 big-endian, of what follows ‖ kind, 1 byte ‖ body
//!
//! kind 0  hello    version, 1 byte ‖ protocol version, u16 big-endian ‖ cluster digest, 32 bytes
//!                  (the first frame in each direction)
//! kind 1  message  see `message`
//! kind 2  ping     the dialer's self-description, sent periodically: see `about`
//! kind 3  pong     empty; answers a ping, or data that holds one up
//! ```

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt};

use super::about::About;
use crate::limits::{LINK_STEP, MAX_FRAME, MAX_HELLO};
use torrens_core::crypto::digest::Digest;

/// The version of frames and messages. Increment it when any of them changes. Links between different versions are
/// refused.
pub const VERSION: u8 = 4;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Frame {
    Hello(Hello),
    Message(Vec<u8>),
    Ping(About),
    Pong,
}

/// The first frame on a link. Both sides must agree on `version` and `network`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hello {
    pub version: u8,
    /// The sender's active protocol version. A mismatch does not close the link, because a replica that is behind must
    /// catch up. Releases that support only version 7 are the exception, and refuse any other.
    pub rules: u16,
    pub network: Digest,
}

#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error("frame of {0} bytes exceeds the maximum of {MAX_FRAME}")]
    TooLong(usize),
    #[error("invalid frame of type {kind} with {length} bytes")]
    Malformed { kind: u8, length: usize },
    #[error("empty frame")]
    Empty,
    #[error("connection closed")]
    Closed,
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for FrameError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::Closed } else { Self::Io(error) }
    }
}

impl Frame {
    /// Appends the frame to `out`.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Hello(hello) => {
                write(out, 0, &[&[hello.version], &hello.rules.to_be_bytes(), &hello.network.0]);
            }
            Self::Message(bytes) => write(out, 1, &[bytes]),
            Self::Ping(about) => write(out, 2, &[&about.to_bytes()]),
            Self::Pong => write(out, 3, &[]),
        }
    }

    /// Parses a frame from its kind and body.
    pub fn parse(kind: u8, body: Vec<u8>) -> Result<Self, FrameError> {
        match (kind, body.len()) {
            // The hello of another version may have any length. Only its version byte is read.
            (0, 1..=MAX_HELLO) if body[0] != VERSION => {
                Ok(Self::Hello(Hello { version: body[0], rules: 0, network: Digest::ZERO }))
            }
            (0, 35) => {
                let network = Digest(body[3..].try_into().expect("32 of 35"));
                Ok(Self::Hello(Hello { version: VERSION, rules: u16::from_be_bytes([body[1], body[2]]), network }))
            }
            (1, _) => Ok(Self::Message(body)),
            (3, 0) => Ok(Self::Pong),
            (2, length) => About::from_bytes(&body).map(Self::Ping).ok_or(FrameError::Malformed { kind, length }),
            (kind, length) => Err(FrameError::Malformed { kind, length }),
        }
    }

    /// Reads one frame. Memory grows with the bytes that arrive, not with the length that was announced.
    pub async fn read(link: &mut (impl AsyncRead + Unpin)) -> Result<Self, FrameError> {
        let mut frame = PartialFrame::begin(link).await?;
        while !frame.is_complete() {
            frame.read_more(link).await?;
        }
        frame.finish()
    }
}

/// A frame that is read in steps of [`LINK_STEP`], so that a slow link can show progress.
pub(super) struct PartialFrame {
    kind: u8,
    length: usize,
    body: Vec<u8>,
}

impl PartialFrame {
    /// Reads the header and the first step.
    pub async fn begin(link: &mut (impl AsyncRead + Unpin)) -> Result<Self, FrameError> {
        let length = link.read_u32().await? as usize;
        if length > MAX_FRAME {
            return Err(FrameError::TooLong(length));
        }
        let length = length.checked_sub(1).ok_or(FrameError::Empty)?;
        let kind = link.read_u8().await?;
        let mut body = vec![0; length.min(LINK_STEP)];
        link.read_exact(&mut body).await?;
        Ok(Self { kind, length, body })
    }

    pub async fn read_more(&mut self, link: &mut (impl AsyncRead + Unpin)) -> Result<(), FrameError> {
        let start = self.body.len();
        self.body.resize(self.length.min(start + LINK_STEP), 0);
        link.read_exact(&mut self.body[start..]).await?;
        Ok(())
    }

    pub fn is_complete(&self) -> bool {
        self.body.len() == self.length
    }

    pub fn finish(self) -> Result<Frame, FrameError> {
        Frame::parse(self.kind, self.body)
    }
}

/// Appends a message frame around `message` without copying it twice.
pub fn write_message(out: &mut Vec<u8>, message: &[u8]) {
    write(out, 1, &[message]);
}

fn write(out: &mut Vec<u8>, kind: u8, body: &[&[u8]]) {
    let length = 1 + body.iter().map(|part| part.len()).sum::<usize>();
    debug_assert!(length <= MAX_FRAME);
    out.extend_from_slice(&(length as u32).to_be_bytes());
    out.push(kind);
    body.iter().for_each(|part| out.extend_from_slice(part));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn about() -> About {
        About { height: 300, version: "0.1".into(), operator: "U".into(), page: "h".into() }
    }

    fn bytes(frame: &Frame) -> Vec<u8> {
        let mut out = Vec::new();
        frame.write(&mut out);
        out
    }

    #[test]
    fn the_bytes_of_each_frame_are_frozen() {
        let hex = |frame: &Frame| data_encoding::HEXLOWER.encode(&bytes(frame));
        let hello = Frame::Hello(Hello { version: VERSION, rules: 0x0102, network: Digest([0xab; 32]) });
        assert_eq!(hex(&hello), format!("0000002400040102{}", "ab".repeat(32)));
        assert_eq!(hex(&Frame::Message(vec![5, 6])), "00000003010506");
        assert_eq!(hex(&Frame::Ping(about())), "0000000b02ac0203302e3101550168");
        assert_eq!(hex(&Frame::Pong), "0000000103");
    }

    #[tokio::test]
    async fn frames_are_read_back_one_after_the_other() {
        let hello = Frame::Hello(Hello { version: VERSION, rules: 9, network: Digest([1; 32]) });
        let frames =
            [hello, Frame::Message(vec![7; 70_000]), Frame::Ping(about()), Frame::Message(vec![]), Frame::Pong];
        let link: Vec<u8> = frames.iter().flat_map(bytes).collect();
        let mut link = link.as_slice();
        for frame in frames {
            assert_eq!(Frame::read(&mut link).await.unwrap(), frame);
        }
        assert!(matches!(Frame::read(&mut link).await, Err(FrameError::Closed)));
    }

    #[tokio::test]
    async fn a_frame_over_the_limit_is_refused_before_its_bytes_are_read() {
        let announced = (MAX_FRAME as u32 + 1).to_be_bytes();
        assert!(matches!(Frame::read(&mut announced.as_slice()).await, Err(FrameError::TooLong(_))));
    }

    #[tokio::test]
    async fn malformed_frames_are_refused() {
        for (link, empty) in [(&[0, 0, 0, 0][..], true), (&[0, 0, 0, 2, 2, 0], false), (&[0, 0, 0, 1, 9], false)] {
            let mut link = link;
            match Frame::read(&mut link).await {
                Err(FrameError::Empty) => assert!(empty),
                Err(FrameError::Malformed { .. }) => assert!(!empty),
                other => panic!("{other:?}"),
            }
        }
        let later_version = [&[0, 0, 0, 41, 0, VERSION + 1][..], &[7; 39]].concat();
        let hello = Hello { version: VERSION + 1, rules: 0, network: Digest::ZERO };
        assert_eq!(Frame::read(&mut later_version.as_slice()).await.unwrap(), Frame::Hello(hello));
        let mut cut = &[0, 0, 0, 9, 1, 2][..];
        assert!(matches!(Frame::read(&mut cut).await, Err(FrameError::Closed)));
    }
}
