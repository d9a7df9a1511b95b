//! The URLs of orders, and the `replaces` field that every response about an order must reflect (RFC 9773 §5).
//!
//! The field is not replicated, so the URL carries it to other replicas. It is a prefix, because execution reads a
//! finalization's URL from `/acme/order/` to its end. Earlier releases do not serve such URLs. Until protocol version 16
//! rules them out, only the replica that created an order reflects the field.

use super::problem::Problem;
use super::request::Signed;
use super::{Issuer, Server};
use torrens_registry::ca::acme::Order;
use torrens_registry::ca::acme::certificate_id::CertificateId;
use torrens_registry::directory::rules::WITH_STABLE_ACME_URLS;

/// An order as its client placed it.
#[derive(Clone)]
pub struct Placed {
    pub order: Order,
    /// A well-formed certificate identifier.
    pub replaces: Option<String>,
}

impl<B: Issuer> Server<B> {
    pub fn order_url(&self, signed: &Signed, Placed { order, replaces }: &Placed) -> String {
        match replaces.as_ref().filter(|_| self.backend.state().0 >= WITH_STABLE_ACME_URLS) {
            Some(replaces) => format!("{}/replacing/{replaces}/acme/order/{}", signed.base, order.id()),
            None => format!("{}/order/{}", signed.base, order.id()),
        }
    }

    /// The order with these parts in its URL.
    pub fn find_order(&self, signed: &Signed, id: &str, replaces: Option<&str>) -> Result<Placed, Problem> {
        let order = Order::of_id(id).filter(|_| replaces.is_none_or(|text| CertificateId::parse(text).is_ok()));
        let order = order.ok_or_else(|| Problem::not_found("no such order"))?;
        Ok(match replaces {
            Some(replaces) => Placed { order, replaces: Some(replaces.into()) },
            None => self.recall_order(signed, order),
        })
    }

    /// Adds `replaces`, if this replica created the order and still remembers it.
    pub fn recall_order(&self, signed: &Signed, order: Order) -> Placed {
        let placed = self.orders.get(&(signed.account.thumbprint(), order.until, order.number));
        Placed { order, replaces: placed.and_then(|placed| placed.replaces) }
    }
}
