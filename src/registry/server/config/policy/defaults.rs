//! The policy of a new cluster, which is stricter than the defaults of the file format.

use toml::{Table, Value};

/// Without a price, one computer could register a dictionary in a day. Five days is the time that ICANN's Transfer Policy
/// gives a registrar to object to a transfer.
pub const SAFE_POLICY: &str = "\
[default]
price = \"on\"  # a registration needs about 20 s of proof of work; \"off\" disables it
decision-delay = \"5d\"  # a transfer signed by a single key waits this long; \"0s\" disables it
record-types = \"validated\"  # no types that replicas cannot check; \"any\" allows them
history-per-day = \"64MiB\"  # about 300,000 record changes per title; \"off\" disables it
";

/// Overrides [`SAFE_POLICY`] with the text of a policy file, and then with options for its `[default]` table. Their
/// values need no quotes.
pub fn with_safe_defaults(file: &str, options: &[(String, String)]) -> Result<String, String> {
    let parse = |text: &str| text.parse::<Table>().map_err(|error| error.message().to_owned());
    let (mut safe, mut policy) = (parse(SAFE_POLICY)?, parse(file)?);
    let mut default = Table::new();
    for layer in [safe.remove("default"), policy.remove("default")].into_iter().flatten() {
        let Value::Table(layer) = layer else { return Err("`default` must be a table".into()) };
        default.extend(layer);
    }
    for (name, value) in options {
        default.insert(name.clone(), value.parse().unwrap_or_else(|_| Value::String(value.clone())));
    }
    policy.insert("default".into(), Value::Table(default));
    toml::to_string(&policy).map_err(|error| error.to_string())
}
