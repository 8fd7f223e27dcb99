//! Names as a container asks for them, without any program in it and without the agent's help.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::path::Path;

/// A conversation between a container and the name server of its network.
#[derive(Debug)]
pub struct Asking(UdpSocket);

impl Asking {
    /// As the container whose first process this is.
    ///
    /// # Panics
    /// When there is no such process, or it has no name server.
    #[track_caller]
    pub fn from(pid: &serde_json::Value) -> Self {
        let process = Path::new("/proc").join(pid.to_string());
        let settings = std::fs::read_to_string(process.join("root/etc/resolv.conf")).expect("it runs");
        let server = settings.lines().find_map(|line| line.strip_prefix("nameserver "));
        let server: IpAddr = server.and_then(|text| text.trim().parse().ok()).expect("a name server");
        let network = File::open(process.join("ns/net")).expect("it runs");
        let socket = std::thread::spawn(move || {
            nix::sched::setns(network, nix::sched::CloneFlags::CLONE_NEWNET).expect("we are root");
            let socket = UdpSocket::bind("0.0.0.0:0")?;
            socket.connect((server, 53))?;
            socket.set_read_timeout(Some(crate::wait::SOON)).map(|()| socket)
        });
        Self(socket.join().expect("a thread").expect("the server is on its network"))
    }

    /// Sends the question for the address of a name.
    ///
    /// # Errors
    /// Nobody holds the server's port.
    pub fn ask(&self, name: &str) -> io::Result<()> {
        let mut question = b"\x47\x11\x01\0\0\x01\0\0\0\0\0\0".to_vec();
        for label in name.split('.') {
            question.extend(u8::try_from(label.len()));
            question.extend(label.bytes());
        }
        question.extend(b"\0\0\x01\0\x01");
        self.0.send(&question).map(drop)
    }

    /// The address in the answer, the last of several; none when there is no such name.
    ///
    /// # Errors
    /// Nobody answers.
    pub fn answer(&self) -> io::Result<Option<Ipv4Addr>> {
        let mut answer = [0; 512];
        let length = self.0.recv(&mut answer)?;
        let count = u16::from_be_bytes([answer[6], answer[7]]);
        let last = answer[..length].last_chunk::<4>().filter(|_| count > 0);
        Ok(last.map(|octets| (*octets).into()))
    }

    /// Both in one.
    ///
    /// # Errors
    /// As [`Asking::ask`] and [`Asking::answer`].
    pub fn find(&self, name: &str) -> io::Result<Option<Ipv4Addr>> {
        self.ask(name).and_then(|()| self.answer())
    }
}
