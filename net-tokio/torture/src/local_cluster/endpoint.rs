//! Determines the S3 endpoint of a bucket, if it can be proxied. Only endpoints without TLS can,
//! because the proxy's address would not match the certificate.

/// The environment variables that set the endpoint, in order of precedence.
pub(super) const ENV_VARS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

/// Returns the `HOST:PORT` of the bucket's endpoint, if it can be proxied.
pub(super) fn for_bucket(bucket: &str) -> Option<String> {
    bucket.strip_prefix("s3://")?;
    host_and_port(ENV_VARS.into_iter().find_map(std::env::var_os)?.to_str()?)
}

fn host_and_port(url: &str) -> Option<String> {
    let server = url.strip_prefix("http://")?.trim_end_matches('/');
    let has_port = server.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let port = if has_port { "" } else { ":80" };
    (!server.contains('/')).then(|| format!("{server}{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_http_endpoints_without_a_path_are_proxied() {
        assert_eq!(host_and_port("http://127.0.0.1:9000/").as_deref(), Some("127.0.0.1:9000"));
        assert_eq!(host_and_port("http://[::1]").as_deref(), Some("[::1]:80"));
        assert_eq!(host_and_port("https://store.example"), None);
        assert_eq!(host_and_port("http://store.example/s3"), None);
        assert_eq!(for_bucket("/a/folder"), None);
    }
}
