//! The files of the page. It shares its style and components with the replicas' page.

macro_rules! files {
    ($url:literal, $directory:literal, $($name:literal),*) => {
        &[$((concat!($url, $name), include_bytes!(concat!($directory, $name)))),*]
    };
}

const SHARED: &[(&str, &[u8])] = files! {
    "/page/", "../../../registry/server/http/page/",
    "api.js", "dom.js", "list.js", "title.js", "words.js",
    "style.css", "icon.svg", "text-400.woff2", "text-600.woff2", "mono-400.woff2", "OFL.txt"
};

const OWN: &[(&str, &[u8])] = files! {
    "/", "page/",
    "index.html", "ui.css",
    "access.js", "alerts.js", "changes.js", "client.js", "controls.js", "dialog.js", "keys.js", "main.js", "name.js",
    "names.js", "record.js", "records.js", "tables.js", "tasks.js"
};

/// The media type and content of the file at a URL's path.
pub(super) fn find(path: &str) -> Option<(&'static str, &'static [u8])> {
    let path = if path == "/" { "/index.html" } else { path };
    let (_, content) = SHARED.iter().chain(OWN).find(|(url, _)| *url == path)?;
    let media_type = match path.rsplit('.').next()? {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "woff2" => "font/woff2",
        _ => "text/plain; charset=utf-8",
    };
    Some((media_type, content))
}
