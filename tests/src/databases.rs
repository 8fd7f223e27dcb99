//! Just enough of a client for PostgreSQL, MariaDB and Redis: one connection for each request.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, Duration::from_millis(500))?;
    stream.set_read_timeout(Some(Duration::from_secs(3)))?;
    Ok(stream)
}

/// Asks a PostgreSQL that trusts its clients, and answers the first column of each row.
///
/// # Errors
/// The connection's, or the server's.
pub fn postgres(address: SocketAddr, query: &str) -> io::Result<Vec<String>> {
    let mut stream = connect(address)?;
    let framed =
        |body: &[u8]| [&u32::try_from(body.len() + 4).unwrap_or(u32::MAX).to_be_bytes(), body].concat();
    let mut rows = Vec::new();
    let query = [b"Q".as_slice(), &framed(format!("{query}\0").as_bytes())].concat();
    for request in [framed(b"\0\x03\0\0user\0postgres\0\0"), query] {
        stream.write_all(&request)?;
        loop {
            let mut head = [0; 5];
            stream.read_exact(&mut head)?;
            let mut body = vec![0; u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize - 4];
            stream.read_exact(&mut body)?;
            match head[0] {
                b'E' => return Err(io::Error::other(String::from_utf8_lossy(&body).into_owned())),
                b'D' => rows.push(String::from_utf8_lossy(&body[6..]).into_owned()),
                b'Z' => break,
                _ => {}
            }
        }
    }
    Ok(rows)
}

/// Runs statements in the database `mysql` of a MariaDB that asks root for no password, and answers the first column of
/// each row. A value has less than 251 bytes.
///
/// # Errors
/// The connection's, or the server's.
pub fn mariadb(address: SocketAddr, statements: &[&str]) -> io::Result<Vec<String>> {
    const OK: u8 = 0;
    const QUERY: u8 = 3;
    const END: u8 = 0xfe;
    /// A database is named, the protocol is that of 4.1, and the password has a length.
    const CAPABILITIES: u32 = 0x8 | 0x200 | 0x8000;

    let mut stream = connect(address)?;
    read_packet(&mut stream)?;
    let login =
        [CAPABILITIES.to_le_bytes().as_slice(), &[0, 0, 0, 1, 33], &[0; 23], b"root\0\0mysql\0"].concat();
    write_packet(&mut stream, 1, &login)?;
    read_packet(&mut stream)?;

    let mut rows = Vec::new();
    for statement in statements {
        write_packet(&mut stream, 0, &[&[QUERY], statement.as_bytes()].concat())?;
        if read_packet(&mut stream)?[0] == OK {
            continue;
        }

        // The columns are described first.
        while read_packet(&mut stream)?[0] != END {}
        loop {
            let row = read_packet(&mut stream)?;
            if row[0] == END {
                break;
            }
            rows.push(String::from_utf8_lossy(&row[1..=usize::from(row[0])]).into_owned());
        }
    }
    Ok(rows)
}

fn write_packet(stream: &mut TcpStream, number: u8, body: &[u8]) -> io::Result<()> {
    stream.write_all(&[&body.len().to_le_bytes()[..3], &[number], body].concat())
}

fn read_packet(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut head = [0; 4];
    stream.read_exact(&mut head)?;
    let mut body = vec![0; u32::from_le_bytes([head[0], head[1], head[2], 0]) as usize];
    stream.read_exact(&mut body)?;

    match body.first() {
        Some(0xff) | None => Err(io::Error::other(String::from_utf8_lossy(&body).into_owned())),
        Some(_) => Ok(body),
    }
}

/// The members of a list that is answered; nothing for a number.
///
/// # Errors
/// The connection's, or the server's.
pub fn redis(address: SocketAddr, command: &str) -> io::Result<Vec<String>> {
    let mut stream = connect(address)?;
    write!(stream, "{command}\r\n")?;
    let mut lines = BufReader::new(stream).lines();
    let mut next = || lines.next().unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()));
    let first = next()?;
    match first.split_at_checked(1) {
        Some((":", _)) => Ok(Vec::new()),
        Some(("*", count)) => {
            (0..count.parse().unwrap_or(0)).map(|_: u32| next().and_then(|_| next())).collect()
        }
        _ => Err(io::Error::other(first)),
    }
}
