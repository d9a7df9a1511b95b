//! Tries several routes to a server, with staggered starts as in RFC 8305 §5.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::sleep;

pub(crate) type Attempt<'a, T, E> = Pin<Box<dyn Future<Output = Result<T, E>> + Send + 'a>>;

/// Returns the first success, or else all errors. Each attempt starts when an earlier one fails, or `delay` after the
/// previous one. Attempts must limit their own time.
pub(crate) async fn race<T, E>(attempts: Vec<Attempt<'_, T, E>>, delay: Duration) -> Result<T, Vec<E>> {
    let (mut waiting, mut running, mut errors) = (attempts.into_iter(), Vec::new(), Vec::new());
    loop {
        running.extend(waiting.next());
        if running.is_empty() {
            return Err(errors);
        }
        let finished = poll_fn(|cx| {
            let ready = running.iter_mut().enumerate().find_map(|(index, attempt)| match attempt.as_mut().poll(cx) {
                Poll::Ready(result) => Some((index, result)),
                Poll::Pending => None,
            });
            ready.map_or(Poll::Pending, Poll::Ready)
        });
        let (index, result) = tokio::select! {
            biased;
            finished = finished => finished,
            () = sleep(delay), if waiting.len() > 0 => continue,
        };
        match result {
            Ok(value) => return Ok(value),
            Err(error) => errors.push(error),
        }
        drop(running.remove(index));
    }
}
