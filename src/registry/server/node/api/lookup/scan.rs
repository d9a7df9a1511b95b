//! Filters a long list with bounded work per request.

use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde::Serialize;

use crate::http::Surcharge;
use crate::limits::{LOOKUP_PAGE_ITEMS, LOOKUP_SCAN_BYTES, READ_UNIT};
use torrens_client::report::Answer;

/// A page can be empty and still have a `next`.
#[derive(Serialize)]
pub(super) struct Page<T> {
    items: Vec<T>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    #[serde(skip)]
    scanned: usize,
}

/// `examine` returns the bytes that it processed for an entry, and the item to list if the entry matches.
pub(super) fn scan<E, T>(
    entries: impl Iterator<Item = E>,
    cursor: impl Fn(&E) -> String,
    examine: impl Fn(&E) -> (usize, Option<T>),
) -> Page<T> {
    let mut page = Page { items: Vec::new(), next: None, scanned: 0 };
    for entry in entries {
        let (bytes, item) = examine(&entry);
        if page.scanned >= LOOKUP_SCAN_BYTES || item.is_some() && page.items.len() == LOOKUP_PAGE_ITEMS {
            page.next = Some(cursor(&entry));
            break;
        }
        page.scanned += bytes;
        page.items.extend(item);
    }
    page
}

/// Charges the client for what was scanned, however little of it matched.
pub(super) fn respond<T: Serialize>(answer: Answer<Page<T>>) -> Response {
    (Extension(Surcharge(answer.body.scanned as u64 / READ_UNIT)), Json(answer)).into_response()
}

/// Words that must all occur in an entry, in any case.
pub(super) struct Filter(Vec<String>);

impl Filter {
    pub fn new(text: &str) -> Self {
        Self(text.split_whitespace().map(str::to_ascii_lowercase).collect())
    }

    pub fn matches(&self, text: &str) -> bool {
        let text = text.to_ascii_lowercase();
        self.0.iter().all(|word| text.contains(word.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_bounded_and_list_each_match_once() {
        for step in [1, 7, 900] {
            let (mut from, mut listed) = (Some(0), Vec::new());
            while let Some(start) = from {
                let page = scan(start..2000, usize::to_string, |&n| (1024, n.is_multiple_of(step).then_some(n)));
                assert!(page.scanned <= LOOKUP_SCAN_BYTES && page.items.len() <= LOOKUP_PAGE_ITEMS);
                from = page.next.map(|next| next.parse().unwrap());
                listed.extend(page.items);
            }
            assert_eq!(listed, (0..2000).step_by(step).collect::<Vec<usize>>());
        }
    }
}
