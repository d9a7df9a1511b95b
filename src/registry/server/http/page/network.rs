//! What a replica tells of the network: JSON, made once for all who look, and only if somebody does.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use axum::body::Bytes;
use serde::Serialize;

use crate::limits::PAGE_SAMPLES;
use torrens_client::report::{Answer, Misbehaviour, as_text};
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::Fingerprint;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// What is told of the network in one second.
pub struct Telling {
    answer: Answer<NetworkReport>,
    fault_margin: usize,
    fingerprint: Option<Fingerprint>,
    post_quantum_fingerprint: Option<Fingerprint>,
    /// Seconds since 1970 of the newest sample.
    until: u64,
    samples: VecDeque<Arc<Sample>>,
    whole: OnceLock<Bytes>,
    fresh: OnceLock<Bytes>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct NetworkReport {
    #[serde(with = "as_text")]
    pub network: Digest,
    /// What people compare before they trust it, if the operator of this replica has its `cluster.toml`.
    pub fingerprint: Option<String>,
    /// The replica that tells this.
    pub me: u8,
    /// What may fail together: `any 1 of 4 replicas`.
    pub may_fail: String,
    /// Whether enough replicas answer for updates to go on.
    pub quorum: bool,
    /// Where this replica answers DNS.
    pub dns: String,
    pub replicas: Vec<ReplicaSeen>,
    pub zones: Vec<ZoneSeen>,
    /// Newest first.
    pub events: Vec<Happening>,
    pub evidence: Vec<Misbehaviour>,
}

/// A replica as this one sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReplicaSeen {
    pub id: u8,
    /// Who runs it, where its page is and what it runs, as it says itself.
    pub operator: Option<String>,
    pub page: Option<String>,
    pub version: Option<String>,
    pub answers: bool,
    /// Commits that it has executed, and how many fewer than this replica.
    pub height: Option<u64>,
    pub behind: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ZoneSeen {
    #[serde(with = "as_text")]
    pub zone: Name,
    /// None while its first version is being signed.
    pub serial: Option<u32>,
    pub names: u64,
    /// Until when all signatures hold, if none is renewed any more.
    pub signed_until: Option<Timestamp>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Happening {
    pub at: Timestamp,
    #[serde(flatten)]
    pub what: What,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum What {
    /// An operation was accepted, at a place in the order.
    Operation {
        position: u64,
        #[serde(with = "as_text")]
        title: Name,
        event: String,
    },
    /// A replica fell silent, or answers again.
    Replica { replica: u8, answers: bool },
}

/// A second as this replica saw it.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Sample {
    /// Operations executed.
    pub updates: u64,
    /// DNS messages answered.
    pub queries: u64,
    /// Milliseconds from the submission of an operation to the signed answer that shows it, if one got there.
    pub answer_ms: Option<u64>,
    /// Messages heard of each replica; none of one that does not answer.
    pub heard: Vec<Option<u64>>,
}

/// The last samples.
pub struct Recorder {
    /// Seconds since 1970 of the newest.
    until: u64,
    samples: VecDeque<Arc<Sample>>,
}

#[derive(Serialize)]
struct Series {
    until: u64,
    updates: Vec<u64>,
    queries: Vec<u64>,
    answer_ms: Vec<Option<u64>>,
    heard: Vec<Vec<Option<u64>>>,
}

#[derive(Serialize)]
struct Told<'a> {
    #[serde(flatten)]
    answer: &'a Answer<NetworkReport>,
    fault_margin: usize,
    full_fingerprint: Option<String>,
    /// That of the current post-quantum cluster file.
    #[serde(skip_serializing_if = "Option::is_none")]
    post_quantum_fingerprint: Option<String>,
    series: Series,
}

impl Recorder {
    /// `start`: seconds since 1970. Samples are a second each from then on, whatever clocks do.
    pub fn new(start: u64) -> Self {
        Self { until: start, samples: VecDeque::new() }
    }

    pub fn add(&mut self, sample: Sample) {
        if self.samples.len() == PAGE_SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(Arc::new(sample));
        self.until += 1;
    }

    pub fn tell(&self, answer: Answer<NetworkReport>) -> Telling {
        let samples = self.samples.clone();
        Telling {
            answer,
            fault_margin: 0,
            fingerprint: None,
            post_quantum_fingerprint: None,
            until: self.until,
            samples,
            whole: OnceLock::new(),
            fresh: OnceLock::new(),
        }
    }
}

impl Telling {
    /// Adds how many more replicas can fail before the quorum is lost.
    pub(crate) fn with_fault_margin(self, fault_margin: usize) -> Self {
        Self { fault_margin, ..self }
    }

    /// Adds the cluster files' full fingerprints, for which the released [`NetworkReport`] has no fields.
    pub(crate) fn with_fingerprints(self, fingerprint: Option<Fingerprint>, post_quantum: Option<Fingerprint>) -> Self {
        Self { fingerprint, post_quantum_fingerprint: post_quantum, ..self }
    }

    /// With all samples.
    pub fn whole(&self) -> Bytes {
        self.whole.get_or_init(|| self.json(self.samples.len())).clone()
    }

    /// With the newest only.
    pub fn fresh(&self) -> Bytes {
        self.fresh.get_or_init(|| self.json(1)).clone()
    }

    fn json(&self, samples: usize) -> Bytes {
        let told = Told {
            answer: &self.answer,
            fault_margin: self.fault_margin,
            full_fingerprint: self.fingerprint.map(|it| it.marked()),
            post_quantum_fingerprint: self.post_quantum_fingerprint.map(|it| it.to_string()),
            series: self.series(samples),
        };
        serde_json::to_vec(&told).expect("reports of our own types always encode").into()
    }

    /// The newest samples, a list for each number: they take half the room.
    fn series(&self, count: usize) -> Series {
        let newest = || self.samples.iter().skip(self.samples.len().saturating_sub(count));
        let replicas = self.samples.back().map_or(0, |sample| sample.heard.len());
        let heard = |id: usize| newest().map(move |sample| sample.heard.get(id).copied().flatten()).collect();
        Series {
            until: self.until,
            updates: newest().map(|sample| sample.updates).collect(),
            queries: newest().map(|sample| sample.queries).collect(),
            answer_ms: newest().map(|sample| sample.answer_ms).collect(),
            heard: (0..replicas).map(heard).collect(),
        }
    }
}
