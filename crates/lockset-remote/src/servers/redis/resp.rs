//! Splits the bytes from a server into answers, in the protocol RESP3.
//!
//! The client's parser cannot say where an answer ends. And for an answer of a few integers, it
//! takes as long as all the rest of the exchange.

use redis::{Value, parse_redis_value};

/// The bytes are not RESP3.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Garbage;

/// Returns the first answer and its length, or `None` if the answer is incomplete.
pub(super) fn first(bytes: &[u8]) -> Result<Option<(Value, usize)>, Garbage> {
    let Some(length) = length_of(bytes)? else { return Ok(None) };
    let answer = &bytes[..length];
    let value = match line(answer) {
        Some((b'*', count, mut rest)) if count != b"-1" => {
            let mut values = Vec::new();
            while let Some(length) = length_of(rest)? {
                values.push(parse(&rest[..length])?);
                rest = &rest[length..];
            }
            Value::Array(values)
        }
        _ => parse(answer)?,
    };
    Ok(Some((value, length)))
}

fn parse(answer: &[u8]) -> Result<Value, Garbage> {
    match answer {
        [b':', digits @ .., b'\r', b'\n'] => integer(digits).map(Value::Int),
        _ => parse_redis_value(answer).map_err(|_| Garbage),
    }
}

fn length_of(bytes: &[u8]) -> Result<Option<usize>, Garbage> {
    let mut rest = bytes;
    let mut missing = 1_usize;
    while missing > 0 {
        let Some((kind, text, after)) = line(rest) else { return Ok(None) };
        rest = after;
        missing -= 1;
        // A negative size stands for a missing value.
        let size = || integer(text).map(|size| usize::try_from(size).ok());
        match kind {
            b':' | b'+' | b'-' | b'_' | b'#' | b',' | b'(' => {}
            b'$' | b'=' | b'!' => {
                let length = size()?.map_or(0, |size| size.saturating_add(2));
                let Some(after) = rest.get(length..) else { return Ok(None) };
                rest = after;
            }
            b'*' | b'~' => missing = missing.saturating_add(size()?.unwrap_or(0)),
            b'%' => missing = missing.saturating_add(size()?.unwrap_or(0).saturating_mul(2)),
            _ => return Err(Garbage),
        }
    }
    Ok(Some(bytes.len() - rest.len()))
}

/// Returns the first byte of a line, the line's text, and what follows the line.
fn line(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (kind, rest) = bytes.split_first()?;
    let end = rest.iter().position(|byte| *byte == b'\r')?;
    Some((*kind, &rest[..end], rest.get(end + 2..)?))
}

fn integer(digits: &[u8]) -> Result<i64, Garbage> {
    str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).ok_or(Garbage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_end_where_the_client_says() {
        let answers = [
            ":-17\r\n",
            "_\r\n",
            "$-1\r\n",
            "*-1\r\n",
            "*0\r\n",
            "$4\r\n\r\n:1\r\n",
            "-NOSCRIPT no such script\r\n",
            "%1\r\n+role\r\n=7\r\ntxt:a\r\n\r\n",
            "*3\r\n:1\r\n*2\r\n:0\r\n$0\r\n\r\n-WRONGTYPE a string\r\n",
        ];
        for answer in answers {
            let expected = parse_redis_value(answer.as_bytes()).unwrap();
            let followed = format!("{answer}:5\r\n");
            assert_eq!(first(followed.as_bytes()), Ok(Some((expected, answer.len()))));
            for cut in 0..answer.len() {
                assert_eq!(first(&answer.as_bytes()[..cut]), Ok(None), "{answer:?} at {cut}");
            }
        }
    }

    #[test]
    fn other_bytes_are_garbage() {
        for bytes in ["HTTP/1.1 400\r\n", ":one\r\n", "*many\r\n", "$99999999999999999999\r\n"] {
            assert_eq!(first(bytes.as_bytes()), Err(Garbage), "{bytes:?}");
        }
    }
}
