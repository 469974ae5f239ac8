//! Recognises the formats that carry XML inside them: PDF, PKCS #7 and MIME.

/// The object identifier of PKCS #7 in DER, with its tag and length, up to the byte of the content type.
const PKCS7: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x07";
/// A part of that identifier in Base64, behind a header of 2 or 5, of 4, and of 3 or 6 bytes.
const PKCS7_BASE64: [&[u8]; 3] = [b"CSqGSIb3DQEH", b"KoZIhvcNAQc", b"BgkqhkiG9w0BB"];
/// Header fields that only mail has, and those of which a mail has at least two.
const OWN_FIELDS: [&str; 7] = [
    "arc-seal",
    "authentication-results",
    "delivered-to",
    "dkim-signature",
    "message-id",
    "mime-version",
    "return-path",
];
const COMMON_FIELDS: [&str; 4] = ["date", "from", "subject", "to"];
/// So many bytes are looked at.
const HEAD_BYTES: usize = 512;

/// The format that the first bytes show, if any.
pub(super) fn wrapper_format(head: &[u8]) -> Option<&'static str> {
    let head = &head[..head.len().min(HEAD_BYTES)];
    let begins_with =
        |part: &[u8], within: usize| memchr::memmem::find(&head[..head.len().min(within)], part).is_some();
    match head {
        [b'%', b'P', b'D', b'F', b'-', ..] => Some("PDF"),
        [0x30, ..] if begins_with(PKCS7, 16) => Some("PKCS #7"),
        [b'M', b'I', ..] if PKCS7_BASE64.iter().any(|part| begins_with(part, 24)) => Some("PKCS #7"),
        _ if head.starts_with(b"-----BEGIN PKCS7") || head.starts_with(b"-----BEGIN CMS") => Some("PKCS #7"),
        _ => is_mime(head).then_some("MIME"),
    }
}

/// Whether a text begins like a mail, a mailbox, or the body of a multipart message.
fn is_mime(head: &[u8]) -> bool {
    // A line of nothing but dashes is a rule in a log or begins YAML; it is no boundary.
    let is_boundary = |line: &[u8]| line.starts_with(b"--") && line.trim_ascii().iter().any(|byte| *byte != b'-');
    let is_body = head.split(|byte| *byte == b'\n').next().is_some_and(is_boundary);
    let lines = head.split_inclusive(|byte| *byte == b'\n').skip(usize::from(is_body || head.starts_with(b"From ")));
    let mut common = 0_u8;
    for line in lines.take_while(|line| !line.trim_ascii().is_empty()).filter(|line| !line[0].is_ascii_whitespace()) {
        let Some(colon) = memchr::memchr(b':', line) else { return false };
        let (name, value) = (line[..colon].to_ascii_lowercase(), line[colon + 1..].trim_ascii().to_ascii_lowercase());
        if !name.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.')) {
            return false;
        }
        common |= COMMON_FIELDS.iter().position(|field| field.as_bytes() == name).map_or(0, |at| 1 << at);
        let is_part = if is_body { name.starts_with(b"content-") } else { value.starts_with(b"multipart/") };
        // The lines of a log may begin with `Received:` too.
        let is_trace = name == b"received" && [&b"from "[..], b"by ", b"("].iter().any(|word| value.starts_with(word));
        let is_own = is_trace || OWN_FIELDS.iter().any(|field| field.as_bytes() == name);
        if is_part || is_own || common.count_ones() > 1 {
            return true;
        }
    }
    false
}
