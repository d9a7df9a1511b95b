//! Entries to records: directives, and what an entry may leave out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::findings::{FindingKind, Findings, Notes};
use super::signed::Builder;
use super::size::Budget;
use super::token::{Entries, Entry, Token, parse_seconds};
use super::{Loader, check, dnssec, generate, habits, previous, provider, typed};
use crate::case::{self, Case};
use crate::limits::{MAX_INCLUDE_DEPTH, MAX_INCLUDED_FILES, MAX_RECORDS_PER_RRSET, MAX_TTL, MAX_UNDOTTED_HOSTS};
use crate::lint::{is_malformed, target_of};
use crate::name::Name;
use crate::prefix::{is_address_in, parse_title};
use crate::rdata::{parse_name, rdata_from_tokens, rtype_from_text};
use crate::records::RecordsError;
use crate::rrset::Rtype;
use crate::signed::SignedZone;
use torrens_core::text::BOM;

/// The records of an RRset as they come, and where the first of them stands.
pub(super) struct Collected {
    pub ttl: u32,
    /// The last TTL that the text itself gives for one of the records.
    pub stated_ttl: Option<u32>,
    pub rdatas: Vec<Vec<u8>>,
    pub file: usize,
    pub line: usize,
}

/// Reads a file and those that it includes.
pub(super) struct Reader<'a, 'b> {
    loader: &'a mut Loader<'b>,
    /// Where records go if signatures, NSEC records and zone digests are kept.
    signed: Option<Builder>,
    /// Names of the files read so far: places are indices into it.
    pub files: Vec<String>,
    pub rrsets: BTreeMap<(Name, Rtype), Collected>,
    /// Hosts in records that may lack their last dot.
    pub suspects: Vec<Suspect>,
    /// The targets that already have a warning.
    pub doubted: BTreeSet<Name>,
    /// What [`previous::strip`] has warned about.
    pub stripped: BTreeSet<&'static str>,
    /// Discarded DNSSEC types, each with the file and line of its first record.
    pub dropped: BTreeMap<Rtype, (usize, usize)>,
    /// The RRsets that [`Self::skip`] has removed.
    pub skipped: Vec<(Name, Rtype)>,
    pub errors: Notes,
    pub warnings: Notes,
    pub case: Case,
    pub budget: Budget,
    /// The error code of the title's limit at which reading stopped.
    pub stopped: Option<&'static str>,
    /// Whether a range exceeds the title's quota, which has its own error code.
    pub has_large_range: bool,
}

/// Who wrote a text. Users' dialects accept more, and never decide what replicas accept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Strict,
    /// A user's file, which may be the export of a DNS host.
    File,
    /// An argument, or text pasted into a form.
    Typed {
        has_several_lines: bool,
    },
}

/// A relative name of several labels that a record points to: `MX 10 mail.example.org`.
pub(super) struct Suspect {
    pub written: String,
    pub means: Name,
    pub file: usize,
    pub line: usize,
}

/// What an entry takes from those before it.
#[derive(Clone)]
pub(super) struct State {
    origin: Option<Name>,
    owner: Option<Name>,
    /// From `$TTL`.
    pub default_ttl: Option<u32>,
    last_ttl: Option<u32>,
    /// The last owner could not be read: whose the records beneath it are is not known.
    owner_is_wrong: bool,
    /// Whether these are the records of one title, whose owner names may be addresses.
    pub(super) is_of_title: bool,
    pub(super) dialect: Dialect,
    /// Owner names and origins that end in this name are fully qualified even without a trailing dot.
    pub(super) undotted: Option<Name>,
    has_ttl_directive: bool,
}

pub(super) struct Record {
    pub name: Name,
    pub ttl: u32,
    pub is_ttl_stated: bool,
    pub rtype: Rtype,
    pub data: Data,
    /// What is odd about it.
    pub warning: Option<String>,
    /// A host in it that may lack its last dot: as written, and what it means.
    pub suspect: Option<(String, Name)>,
}

pub(super) enum Data {
    Wire(Vec<u8>),
    /// Of a type that is dropped wherever it stands; not looked at.
    Dropped,
}

impl<'a, 'b> Reader<'a, 'b> {
    pub(super) fn new(loader: &'a mut Loader<'b>) -> Self {
        Self {
            loader,
            signed: None,
            files: Vec::new(),
            rrsets: BTreeMap::new(),
            suspects: Vec::new(),
            doubted: BTreeSet::new(),
            stripped: BTreeSet::new(),
            dropped: BTreeMap::new(),
            skipped: Vec::new(),
            errors: Notes::default(),
            warnings: Notes::default(),
            case: Case::Lower,
            budget: Budget::ZONE,
            stopped: None,
            has_large_range: false,
        }
    }

    /// Of a zone that somebody else signed.
    pub(super) fn keeping_signatures(loader: &'a mut Loader<'b>) -> Self {
        Self { signed: Some(Builder::default()), budget: Budget::SIGNED_ZONE, ..Self::new(loader) }
    }

    /// Forgets what has been read.
    pub(super) fn restart(&mut self, budget: Budget) {
        (self.files, self.rrsets, self.suspects, self.doubted, self.stripped, self.dropped) = Default::default();
        (self.skipped, self.errors, self.warnings, self.stopped, self.has_large_range) = Default::default();
        self.budget = budget;
    }

    /// The zone that somebody else signed.
    pub(super) fn signed(&mut self) -> Option<SignedZone> {
        let zone = self.signed.take().unwrap_or_default().finish();
        zone.map_err(|message| self.errors.push(0, 1, message)).ok()
    }

    /// Removes an RRset, if it exists, with a warning.
    pub(super) fn skip(&mut self, name: &Name, rtype: Rtype, why: &str) {
        if let Some(it) = self.rrsets.remove(&(name.clone(), rtype)) {
            self.warnings.push_kind(it.file, it.line, format!("skipped {name} {rtype}: {why}"), FindingKind::Skipped);
            self.skipped.push((name.clone(), rtype));
        }
    }

    /// Errors and warnings.
    pub(super) fn findings(self) -> (Findings, Findings) {
        (self.errors.finish(&self.files), self.warnings.finish(&self.files))
    }

    pub(super) fn read(&mut self, text: &str, file: &str, state: &mut State, depth: usize) {
        let at = self.files.len();
        self.files.push(file.to_string());
        let text = text.trim_start_matches(BOM);
        if let Err((line, message)) = self.budget.forecast(text) {
            return self.errors.push_always(at, line, message);
        }
        if state.dialect != Dialect::Strict {
            provider::check_comments(text, at, &mut self.warnings);
        }
        let mut entries = Entries::new(text);
        while !self.budget.is_exceeded() && self.stopped.is_none() {
            if matches!(state.dialect, Dialect::Typed { .. }) {
                entries.comments = typed::comments(&entries, state);
            }
            match entries.next_entry() {
                Ok(None) => return,
                Ok(Some(mut entry)) => {
                    if state.dialect != Dialect::Strict {
                        previous::strip(self, &mut entry, at);
                    }
                    if !entry.tokens.is_empty()
                        && let Err(message) = self.entry(&entry, at, state, depth)
                    {
                        self.errors.push(at, entry.line, message);
                    }
                }
                Err((line, message)) => {
                    self.errors.push(at, line, message);
                    entries.skip_line();
                }
            }
        }
    }

    fn entry(&mut self, entry: &Entry<'_>, file: usize, state: &mut State, depth: usize) -> Result<(), String> {
        let habit = habits::check(entry, state.dialect)?;
        if let Some(warning) = &habit {
            self.warnings.push(file, entry.line, warning.clone());
        }
        let first = entry.tokens.first().filter(|token| !token.quoted && token.text.starts_with('$'));
        match first.map(|token| token.text.to_ascii_uppercase()).as_deref() {
            Some("$INCLUDE") => self.include(entry, file, state, depth),
            Some("$GENERATE") => self.generate(entry, file, state),
            Some(directive) => {
                state.directive(directive, &entry.tokens[1..])?;
                if let Some(warning) = entry.tokens.get(1).and_then(|ttl| check::months(ttl.text)) {
                    self.warnings.push(file, entry.line, warning);
                }
                if let Some(ttl) = state.default_ttl.filter(|ttl| *ttl > MAX_TTL && self.signed.is_none()) {
                    self.warnings.push(file, entry.line, ttl_lowered(ttl));
                    state.default_ttl = Some(MAX_TTL);
                }
                Ok(())
            }
            None if entry.starts_blank && state.owner_is_wrong => Ok(()),
            None => {
                let record = match state.record(entry, self.signed.is_some()) {
                    Err(message) if state.origin.is_none() => {
                        // Without an origin every line would be wrong, and for one reason: that is said once.
                        let mut at_root = State { origin: Some(Name::root()), ..state.clone() };
                        let record = at_root
                            .record(entry, self.signed.is_some())
                            .map_err(|_| habits::explain(entry, message.clone()))?;
                        *state = at_root;
                        self.errors.push(file, entry.line, message);
                        record
                    }
                    Err(message) if state.dialect != Dialect::Strict => return Err(habits::explain(entry, message)),
                    record => record?,
                };
                if let Data::Wire(rdata) = &record.data
                    && (habit.is_some() || record.warning.is_some())
                {
                    self.doubted.extend(target_of(record.rtype, rdata));
                }
                self.collect(record, file, entry.line, state)
            }
        }
    }

    fn generate(&mut self, entry: &Entry<'_>, file: usize, state: &mut State) -> Result<(), String> {
        let numbers = entry.tokens.get(1).and_then(|range| generate::range(range.text));
        let numbers =
            numbers.ok_or("expected $GENERATE FIRST-LAST OWNER TYPE DATA, with $ as the placeholder for the number")?;
        let (count, varies) = (numbers.size_hint().0, |token: &Token<'_>| token.text.contains('$'));
        if let [_, _, owner, rest @ ..] = &entry.tokens[..]
            && count > MAX_RECORDS_PER_RRSET
            && !varies(owner)
            && rest.iter().any(varies)
        {
            return Err(format!(
                "{count} records at one name exceed the limit of {MAX_RECORDS_PER_RRSET} per RRset: check the range, \
                 or put $ in the owner name"
            ));
        }
        let owners = if entry.tokens.get(2).is_some_and(varies) { count } else { 1 };
        for (index, number) in numbers.enumerate() {
            let texts = generate::texts(&entry.tokens[2..], number)?;
            let tokens = texts.iter().zip(&entry.tokens[2..]).map(|(text, token)| Token { text, ..*token });
            let entry = Entry { line: entry.line, starts_blank: false, tokens: tokens.collect(), is_cut: false };
            let record = state.record(&entry, self.signed.is_some())?;
            if let (0, Data::Wire(shortest)) = (index, &record.data) {
                let mut forecast = self.budget;
                forecast.spend(count, shortest.len())?;
                self.has_large_range |= self.budget.is_over_quota(owners);
                self.budget.check_range(owners, record.name.as_wire().len() + shortest.len())?;
            }
            self.collect(record, file, entry.line, state)?;
        }
        Ok(())
    }

    /// One record of a command line, where nothing is a comment.
    pub(super) fn line(&mut self, text: &str, number: usize, mut state: State) -> Result<(), String> {
        if text.contains('\n') {
            return Err("the argument contains a line break: pass one record per argument".into());
        }
        let mut entries = Entries::of_argument(text.trim_start());
        let entry = entries.next_entry().map_err(|(_, message)| message)?;
        let entry = entry.ok_or("empty record: expected a record such as 'www 300 A 192.0.2.1'")?;
        if entry.tokens.first().is_some_and(|token| token.text.starts_with('$') && !token.quoted) {
            return Err(
                "directives are allowed only in zone files: expected a record such as 'www 300 A 192.0.2.1'".into()
            );
        }
        let record = state.record(&entry, false)?;
        if matches!(record.data, Data::Dropped) {
            return Err(format!("{} records are generated by the cluster: omit them", record.rtype));
        }
        self.collect(record, 0, number, &state)
    }

    /// `$INCLUDE file [origin]`: read in place; origin and owner are afterwards what they were (RFC 1035 §5.1).
    fn include(&mut self, entry: &Entry<'_>, file: usize, state: &mut State, depth: usize) -> Result<(), String> {
        let mut inner = state.clone();
        let written = match &entry.tokens[1..] {
            [path] => path.text,
            [path, origin] => {
                inner.origin = Some(parse_name(origin, state.origin.as_ref()).map_err(|error| error.0)?);
                path.text
            }
            _ => return Err("expected $INCLUDE FILE or $INCLUDE FILE ORIGIN".into()),
        };
        if depth == MAX_INCLUDE_DEPTH || self.files.len() >= MAX_INCLUDED_FILES {
            return Err(format!(
                "$INCLUDE exceeds the limit of {MAX_INCLUDE_DEPTH} levels or {MAX_INCLUDED_FILES} files: check \
                 whether a file includes itself"
            ));
        }
        let folder = Path::new(&self.files[file]).parent().unwrap_or(Path::new(""));
        let beside = folder.join(written).to_string_lossy().into_owned();
        let (path, text) = match (self.loader)(&beside) {
            Ok(text) => (beside, text),
            Err(error) if beside == written => return Err(format!("cannot read {beside}: {error}")),
            Err(error) => match (self.loader)(written) {
                Ok(text) => (written.to_string(), text),
                Err(_) => return Err(format!("cannot read {beside}: {error}; also tried {written}")),
            },
        };
        self.read(&text, &path, &mut inner, depth + 1);
        (state.default_ttl, state.last_ttl) = (inner.default_ttl, inner.last_ttl);
        Ok(())
    }

    fn collect(&mut self, record: Record, file: usize, line: usize, state: &State) -> Result<(), String> {
        let Record { name, mut ttl, is_ttl_stated, rtype, data, warning, suspect } = record;
        let Data::Wire(mut rdata) = data else {
            self.dropped.entry(rtype).or_insert((file, line));
            return self.budget.spend(1, 0);
        };
        self.budget.spend(1, rdata.len())?;
        if self.case == Case::Lower && case::may_differ(rtype, &rdata) {
            rdata = case::canonical(rtype, &rdata).into_owned();
        }
        if let Some(signed) = &mut self.signed {
            return signed.add(name, rtype, ttl, rdata);
        }
        if let Some(message) = warning {
            self.warnings.push(file, line, message);
        }
        if let Some((written, means)) = suspect.filter(|_| self.suspects.len() < MAX_UNDOTTED_HOSTS) {
            self.suspects.push(Suspect { written, means, file, line });
        }
        if ttl > MAX_TTL {
            self.warnings.push(file, line, ttl_lowered(ttl));
            ttl = MAX_TTL;
        }
        let is_new = !state.is_of_title || state.dialect == Dialect::Strict || self.admit(&name, rtype, &rdata)?;
        let empty = Collected { ttl, stated_ttl: None, rdatas: Vec::new(), file, line };
        let collected = self.rrsets.entry((name, rtype)).or_insert(empty);
        collected.stated_ttl = is_ttl_stated.then_some(ttl).or(collected.stated_ttl);
        if rtype == Rtype::SOA && collected.rdatas.first().is_some_and(|first| *first != rdata) {
            return Err(format!("duplicate SOA record (the first is on line {}): remove one", collected.line));
        }
        if collected.ttl != ttl {
            let message = format!("the RRset has different TTLs, {ttl} and {}: using the lower one", collected.ttl);
            self.warnings.push_kind(file, line, message, FindingKind::DifferentTtls);
            collected.ttl = ttl.min(collected.ttl);
        }
        collected.rdatas.extend(is_new.then_some(rdata));
        Ok(())
    }

    /// Counts a record against the limits of a title. Returns false for a duplicate.
    fn admit(&mut self, name: &Name, rtype: Rtype, rdata: &[u8]) -> Result<bool, String> {
        let rdatas = self.rrsets.get(&(name.clone(), rtype)).map_or(&[][..], |it| &it.rdatas[..]);
        if rdatas.iter().any(|other| other == rdata) {
            return Ok(false);
        }
        let (code, message) = if rdatas.len() == MAX_RECORDS_PER_RRSET {
            let error = RecordsError::TooManyRecords { name: name.clone(), rtype, records: rdatas.len() + 1 };
            (error.code(), error.to_string())
        } else if let Err(excess) = self.budget.keep(self.rrsets.len(), rdata.len()) {
            excess
        } else {
            return Ok(true);
        };
        self.stopped = Some(code);
        Err(message)
    }
}

impl State {
    pub(super) fn new(origin: Option<Name>) -> Self {
        Self {
            origin,
            owner: None,
            default_ttl: None,
            last_ttl: None,
            owner_is_wrong: false,
            is_of_title: false,
            dialect: Dialect::Strict,
            undotted: None,
            has_ttl_directive: false,
        }
    }

    pub(super) fn of_title(title: &Name, default_ttl: u32, dialect: Dialect) -> Self {
        Self { default_ttl: Some(default_ttl), is_of_title: true, dialect, ..Self::new(Some(title.clone())) }
    }

    /// An owner name or an origin.
    fn name(&self, token: &Token<'_>) -> Result<Name, String> {
        let token = if self.dialect == Dialect::Strict { *token } else { habits::without_origin_sign(token) };
        let qualified = self
            .undotted
            .as_ref()
            .and_then(|title| parse_name(&token, Some(&Name::root())).ok().filter(|name| name.is_within(title)));
        qualified.map_or_else(|| parse_name(&token, self.origin.as_ref()).map_err(|error| error.0), Ok)
    }

    fn directive(&mut self, directive: &str, arguments: &[Token<'_>]) -> Result<(), String> {
        match (directive, arguments) {
            ("$ORIGIN", [origin]) => self.origin = Some(self.name(origin)?),
            ("$ORIGIN", _) => return Err("expected $ORIGIN NAME.".into()),
            ("$TTL", [ttl]) => {
                self.default_ttl = Some(parse_ttl(ttl.text).ok_or_else(|| wrong_ttl(ttl.text))?);
                self.has_ttl_directive = true;
            }
            ("$TTL", _) => return Err("expected a TTL, such as $TTL 3600 or $TTL 1h".into()),
            _ => {
                return Err(format!("unknown directive {directive}: expected $ORIGIN, $TTL, $INCLUDE or $GENERATE"));
            }
        }
        Ok(())
    }

    /// `[owner] [TTL] [class] type RDATA`, TTL and class in either order.
    pub(super) fn record(&mut self, entry: &Entry<'_>, keeps_signatures: bool) -> Result<Record, String> {
        let mut rest = entry.tokens.as_slice();
        let name = self.owner(entry.starts_blank, &mut rest)?;
        let (mut ttl, mut class_seen, mut months) = (None, false, None);
        let rtype = loop {
            let (token, more) =
                rest.split_first().ok_or("missing record type: expected a record such as www 300 IN A 192.0.2.1")?;
            rest = more;
            if !class_seen && let Some(class) = parse_class(token.text) {
                class_seen = true;
                if class != 1 {
                    return Err(format!("class {} is not supported: use IN or omit the class", token.text));
                }
            } else if ttl.is_none()
                && let Some(seconds) = parse_ttl(token.text)
            {
                (ttl, months) = (Some(seconds), check::months(token.text));
            } else {
                let unknown = || format!("{:?} is not a record type: expected A, AAAA, TXT, … or TYPEnnn", token.text);
                break rtype_from_text(token.text).filter(|_| !token.quoted).ok_or_else(unknown)?;
            }
        };
        self.last_ttl = ttl.or(self.last_ttl);
        let is_ttl_stated = ttl.is_some() || self.has_ttl_directive;
        if dnssec::REPLACED.contains(&rtype) && !keeps_signatures {
            let data = Data::Dropped;
            return Ok(Record {
                name,
                ttl: ttl.unwrap_or(0),
                is_ttl_stated,
                rtype,
                data,
                warning: None,
                suspect: None,
            });
        }
        let is_owners_text = self.dialect != Dialect::Strict && [Rtype::TXT, Rtype::SPF].contains(&rtype);
        let strings = is_owners_text.then(|| habits::split_long_strings(rest));
        let rdata = rdata_from_tokens(rtype, strings.as_deref().unwrap_or(rest), self.origin.as_ref())
            .map_err(|error| format!("{rtype}: {error}"))?;
        let mut warning = (is_owners_text && entry.is_cut)
            .then(|| habits::CUT_TEXT.to_owned())
            .or_else(|| check::strings(rtype, rest))
            .or_else(|| check::address_as_host(rtype, rest))
            .or(months);
        // Without a TTL: $TTL (RFC 2308 §4), else the last one stated (RFC 1035 §5.1). Where none was before the SOA
        // record, its minimum is for all, as BIND has it.
        let mut ttl = ttl.or(self.default_ttl).or(self.last_ttl);
        if ttl.is_none() && rtype == Rtype::SOA {
            self.default_ttl = soa_minimum(&rdata);
            ttl = self.default_ttl;
            warning = ttl
                .map(|ttl| format!("no TTL specified: using the SOA MINIMUM, {ttl}. Add $TTL {ttl} above this line"));
        }
        let ttl = ttl.ok_or("no TTL specified: add one before the type, or $TTL 3600 on an earlier line")?;
        let suspect = check::undotted_host(rtype, rest, self.origin.as_ref());
        // A trailing dot would not repair a URL.
        let suspect = suspect.filter(|(_, target)| !is_malformed(&name, rtype, target));
        Ok(Record { name, ttl, is_ttl_stated, rtype, data: Data::Wire(rdata), warning, suspect })
    }

    fn owner(&mut self, starts_blank: bool, rest: &mut &[Token<'_>]) -> Result<Name, String> {
        if !starts_blank && let Some((token, more)) = rest.split_first() {
            *rest = more;
            self.owner_is_wrong = true;
            let is_address = self.is_of_title && self.origin.iter().any(|origin| is_address_in(token.text, origin));
            self.owner = Some(match is_address {
                true => parse_title(token.text).map_err(|error| format!("{}: {error}", token.text))?,
                false => self.name(token)?,
            });
            self.owner_is_wrong = false;
        }
        let missing =
            "the line starts with whitespace, but there is no previous owner name to inherit: start it with a name";
        self.owner.clone().ok_or_else(|| missing.to_string())
    }
}

/// Whether `text` has a valid record, a class followed by a type, or a directive, or no entries at all.
pub(super) fn resembles_master_file(text: &str) -> bool {
    let mut state = State { owner: Some(Name::root()), default_ttl: Some(0), ..State::new(Some(Name::root())) };
    state.dialect = Dialect::File;
    let is_directive = |token: &Token<'_>| {
        ["$ORIGIN", "$TTL", "$INCLUDE", "$GENERATE"].iter().any(|name| token.text.eq_ignore_ascii_case(name))
    };
    let is_class_and_type = |pair: &[Token<'_>]| pair[0].text == "IN" && rtype_from_text(pair[1].text).is_some();
    let mut entries = Entries::new(text.trim_start_matches(BOM));
    let mut is_empty = true;
    loop {
        match entries.next_entry() {
            Ok(None) => return is_empty,
            Ok(Some(entry)) => {
                if habits::check(&entry, Dialect::File).is_ok()
                    && (entry.tokens.first().is_some_and(is_directive)
                        || entry.tokens.windows(2).any(is_class_and_type)
                        || state.record(&entry, false).is_ok())
                {
                    return true;
                }
            }
            Err(_) => entries.skip_line(),
        }
        is_empty = false;
    }
}

/// A TTL, if the word is one.
fn parse_ttl(text: &str) -> Option<u32> {
    if !text.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    // Digits that are too many are a TTL all the same: it is lowered.
    parse_seconds(text).or_else(|| text.bytes().all(|byte| byte.is_ascii_digit()).then_some(u32::MAX))
}

fn ttl_lowered(ttl: u32) -> String {
    format!("TTL of {ttl} s lowered to the maximum, {MAX_TTL}")
}

fn wrong_ttl(text: &str) -> String {
    format!("{text:?} is not a TTL: expected seconds or a duration such as 1h30m")
}

/// IN, CH, HS or CLASSnnn (RFC 3597 §5).
fn parse_class(text: &str) -> Option<u16> {
    let is = |class: &str| text.eq_ignore_ascii_case(class);
    match text {
        _ if is("IN") => Some(1),
        _ if is("CH") => Some(3),
        _ if is("HS") => Some(4),
        _ => {
            let (class, digits) = text.split_at_checked("CLASS".len())?;
            class.eq_ignore_ascii_case("CLASS").then_some(())?;
            digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?
        }
    }
}

fn soa_minimum(rdata: &[u8]) -> Option<u32> {
    rdata.last_chunk().map(|bytes| u32::from_be_bytes(*bytes))
}
