//! A server of PostgreSQL's protocol as the other side. Values arrive as text, and a description of the statement says
//! what they are. A server on another machine needs TLS, unless the URL has `sslmode=disable`.

use std::{pin::pin, sync::Arc};

use anyhow::{Context, bail, ensure};
use async_trait::async_trait;
use futures::TryStreamExt;
use greylag_protocol::{duration::DAY_SECONDS, host::is_loopback, text::calendar::Civil};
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpStream, UnixStream},
};
use tokio_postgres::{
    Client, Config, NoTls, SimpleQueryMessage,
    config::{Host, SslMode},
    types::Type,
};
use tokio_rustls::TlsConnector;

use super::{Other, Server};
use crate::cli::results::rows::{Cell, Rows};

const PORT: u16 = 5432;
/// The message `SSLRequest`: its length and its code.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

pub async fn connect(other: &Other, timeout_seconds: u32) -> anyhow::Result<Client> {
    let mut config: Config = other.url.parse().ok().context("its URL is not valid")?;
    if let Some(password) = &other.token {
        config.password(password.trim());
    }
    let (mode, port) = (config.get_ssl_mode(), config.get_ports().first().copied().unwrap_or(PORT));
    config.ssl_mode(SslMode::Disable);
    let client = match config.get_hosts() {
        [Host::Unix(folder)] => {
            start(&config, UnixStream::connect(folder.join(format!(".s.PGSQL.{port}"))).await?).await?
        }
        [Host::Tcp(host)] => {
            let mut socket = TcpStream::connect((host.as_str(), port)).await?;
            let is_near = is_loopback(host);
            if mode == SslMode::Disable || mode == SslMode::Prefer && is_near && other.ca.is_none() {
                start(&config, socket).await?
            } else {
                socket.write_all(&TLS_REQUEST).await?;
                ensure!(socket.read_u8().await? == b'S', "it has no TLS; `?sslmode=disable` does without");
                let connector = TlsConnector::from(Arc::new(greylag_gateways::tls::outbound(other.ca.as_deref())?));
                start(&config, connector.connect(ServerName::try_from(host.clone())?, socket).await?).await?
            }
        }
        _ => bail!("its URL must name one host"),
    };
    // Not every server of this protocol has these settings.
    let timeout = format!("statement_timeout = {}", u64::from(timeout_seconds) * 1000);
    for setting in ["default_transaction_read_only = on", "DateStyle = 'ISO'", &timeout] {
        let _ = client.batch_execute(&format!("SET {setting}")).await;
    }
    Ok(client)
}

async fn start(
    config: &Config,
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> anyhow::Result<Client> {
    let (client, connection) = config.connect_raw(socket, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

#[async_trait]
impl Server for Client {
    async fn fetch(&mut self, sql: &str, rows: &mut Rows) -> anyhow::Result<()> {
        // This also fails if the server would read the text as several statements.
        let described = self.prepare(sql).await?;
        let mut messages = pin!(self.simple_query_raw(sql).await?);
        while let Some(message) = messages.try_next().await? {
            if let SimpleQueryMessage::Row(row) = message {
                let cells = described.columns().iter().enumerate().map(|(at, column)| {
                    anyhow::Ok(row.try_get(at)?.map_or(Cell::Null, |text| read_cell(column.type_(), text)))
                });
                rows.add_row(cells.collect::<anyhow::Result<_>>()?)?;
            }
        }
        Ok(())
    }
}

fn read_cell(of: &Type, text: &str) -> Cell {
    match *of {
        Type::INT2 | Type::INT4 | Type::INT8 | Type::OID | Type::NUMERIC => Cell::read_number(text),
        Type::FLOAT4 | Type::FLOAT8 => Cell::read_float(text),
        Type::JSON | Type::JSONB => Cell::read_json(text),
        Type::BOOL => Cell::Text((text == "t").to_string()),
        Type::TIMESTAMPTZ => Cell::Text(convert_to_utc(text).unwrap_or_else(|| text.to_owned())),
        Type::INT2_ARRAY | Type::INT4_ARRAY | Type::INT8_ARRAY | Type::NUMERIC_ARRAY | Type::FLOAT8_ARRAY => {
            Cell::read_json(&text.replace('{', "[").replace('}', "]").replace("NULL", "null"))
        }
        Type::TEXT_ARRAY | Type::VARCHAR_ARRAY => Cell::read_json(&convert_texts(text)),
        _ => Cell::read_text(text.to_owned()),
    }
}

/// `2024-03-01 01:30:00.5+02` is `2024-02-29 23:30:00.5`.
fn convert_to_utc(text: &str) -> Option<String> {
    let (date, time) = text.split_once(' ')?;
    let (clock, offset) = time.split_at(time.find(['+', '-'])?);
    let (clock, fraction) = clock.split_at(clock.find('.').unwrap_or(clock.len()));
    let count_seconds = |text: &str| -> Option<i64> {
        text.split(':').zip([3600, 60, 1]).map(|(part, unit)| Some(i64::from(part.parse::<u8>().ok()?) * unit)).sum()
    };
    let seconds = count_seconds(clock)? - count_seconds(&offset[1..])? * if offset.starts_with('-') { -1 } else { 1 };
    let parts = date.split('-').map(|part| part.parse::<i32>().ok().map(i64::from)).collect::<Option<Vec<_>>>()?;
    let [year, month, day] = parts[..] else { return None };
    let Civil { year, month, day } =
        Civil::of(Civil::checked(year, month, day)?.days() + seconds.div_euclid(DAY_SECONDS));
    let clock = greylag_protocol::text::time(seconds.rem_euclid(DAY_SECONDS) * 1_000_000_000);
    Some(format!("{year:04}-{month:02}-{day:02} {clock}{fraction}"))
}

/// `{a,"b c",NULL}` as JSON.
fn convert_texts(array: &str) -> String {
    let (mut json, mut letters) = (String::new(), array.chars().peekable());
    while let Some(letter) = letters.next() {
        let mut element = String::new();
        match letter {
            '{' | '}' | ',' => json.push(if letter == ',' {
                ','
            } else if letter == '{' {
                '['
            } else {
                ']'
            }),
            '"' => {
                while let Some(inner) = letters.next().filter(|inner| *inner != '"') {
                    element.extend(if inner == '\\' { letters.next() } else { Some(inner) });
                }
                json += &greylag_protocol::text::json::quoted(&element);
            }
            _ => {
                element.push(letter);
                element.extend(std::iter::from_fn(|| letters.next_if(|next| !",}".contains(*next))));
                json +=
                    &if element == "NULL" { "null".to_owned() } else { greylag_protocol::text::json::quoted(&element) };
            }
        }
    }
    json
}
