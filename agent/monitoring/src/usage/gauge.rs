//! Reads one gauge from a task's Prometheus endpoint. The request comes from within the task's network namespace, so it
//! works on any network and reaches nothing that the task could not.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd as _;

use proto::v1::TaskLoadQuery;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

const MAX_RESPONSE_BYTES: usize = 8 << 20;
const MAX_LINE_BYTES: u64 = 64 << 10;

/// Why a gauge could not be read. It quotes nothing of the response, because viewers see it.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("timed out")]
    Timeout,
    #[error("the response is not HTTP with status 200")]
    Status,
    #[error("the response is larger than {} MiB", MAX_RESPONSE_BYTES >> 20)]
    TooLarge,
    #[error("the response has no such metric")]
    Absent,
    #[error("its value is negative or not a number")]
    Value,
}

/// The sum of the gauge's series, from the container with this process.
pub(super) async fn scrape(pid: i32, query: &TaskLoadQuery, deadline: Instant) -> Result<f64, Error> {
    let exchange = async {
        let port = u16::try_from(query.metric_port).map_err(io::Error::other)?;
        let mut stream = socket_of(pid).await?.connect((Ipv4Addr::LOCALHOST, port).into()).await?;
        // In HTTP/1.0 the body has no chunks, and ends with the connection.
        let request = format!(
            "GET {} HTTP/1.0\r\nHost: localhost:{port}\r\nAccept: text/plain\r\n\r\n",
            query.metric_path
        );
        stream.write_all(request.as_bytes()).await?;
        read(BufReader::new(stream), &query.metric).await
    };
    timeout_at(deadline, exchange).await.map_err(|_| Error::Timeout)?
}

/// A socket in the network namespace of a process. The thread that enters it is used for nothing else.
async fn socket_of(pid: i32) -> io::Result<TcpSocket> {
    let open = move || {
        let namespace = std::fs::File::open(format!("/proc/{pid}/ns/net"))?;
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        TcpSocket::new_v4()
    };
    let (sender, socket) = oneshot::channel();
    std::thread::Builder::new().spawn(move || drop(sender.send(open())))?;
    socket.await.map_err(io::Error::other)?
}

async fn read(mut response: impl AsyncBufRead + Unpin, name: &str) -> Result<f64, Error> {
    let mut sum = None;
    let mut length = 0;
    let mut bytes = Vec::new();
    while (&mut response).take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes).await? > 0 {
        let line = String::from_utf8_lossy(&bytes);
        if length == 0 && line.split_whitespace().nth(1) != Some("200") {
            return Err(Error::Status);
        }
        length += bytes.len();
        if length > MAX_RESPONSE_BYTES {
            return Err(Error::TooLarge);
        }
        if let Some(rest) =
            line.trim_start().strip_prefix(name).filter(|rest| rest.starts_with(['{', ' ', '\t']))
        {
            // Labels may contain anything, but neither the value nor its timestamp has a brace.
            let value =
                rest.rsplit('}').next().and_then(|tail| tail.split_whitespace().next()?.parse::<f64>().ok());
            *sum.get_or_insert(0.0) +=
                value.filter(|value| (0.0..f64::MAX).contains(value)).ok_or(Error::Value)?;
        }
        bytes.clear();
    }
    sum.ok_or(Error::Absent)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn jobs(status: u16, body: &str) -> Result<f64, Error> {
        read(format!("HTTP/1.0 {status} X\r\nServer: x\r\n\r\n{body}").as_bytes(), "jobs").await
    }

    #[tokio::test]
    async fn the_series_of_one_name_are_added_up() {
        let body = "# TYPE jobs gauge\njobs_total 99\njobs{queue=\"a} 7\"} 1.5e1 1700000000\r\n jobs\t2";
        assert_eq!(jobs(200, body).await.unwrap(), 17.0);
    }

    #[tokio::test]
    async fn a_gauge_that_cannot_be_read_is_not_zero() {
        assert!(matches!(jobs(500, "jobs 1").await, Err(Error::Status)));
        assert!(matches!(jobs(200, "jobs_total 1").await, Err(Error::Absent)));
        assert!(matches!(jobs(200, &"x".repeat(MAX_RESPONSE_BYTES)).await, Err(Error::TooLarge)));
        for value in ["NaN", "+Inf", "-1", "1,5", ""] {
            assert!(matches!(jobs(200, &format!("jobs {value}")).await, Err(Error::Value)), "{value}");
        }
    }
}
