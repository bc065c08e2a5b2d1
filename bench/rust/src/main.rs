// SPDX-License-Identifier: Apache-2.0
// Puts the Rust client under the loads of `bench/raw_bench.ts`, in the same way: each line of the standard input
// is a phase ("get 256 1": operation, callers, seconds), each line out is a result. One thread.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use tikv_client::{BoundRange, Key, RawClient, Result, Timestamp, TransactionClient, TransactionOptions};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::task::LocalSet;

const KEY_COUNT: usize = 16_384;
const BATCH_GET_KEYS: usize = 16;
const SCAN_ROWS: u32 = 100;
const LATENCY_SAMPLING: usize = 8;

struct Clients {
    pd: String,
    raw: RawClient,
    txn: TransactionClient,
    /// The timestamp of snapshot reads.
    ts: Timestamp,
    keys: Vec<Vec<u8>>,
    value: Vec<u8>,
}

impl Clients {
    async fn connect(pd: &str) -> Result<Self> {
        let txn = TransactionClient::new(vec![pd]).await?;
        Ok(Self {
            pd: pd.to_owned(),
            raw: RawClient::new(vec![pd]).await?,
            ts: txn.current_timestamp().await?,
            txn,
            keys: (0..KEY_COUNT).map(|i| format!("bench-key-{i:013}").into_bytes()).collect(),
            value: vec![0x76; std::env::var("BENCH_VALUE_BYTES").map_or(100, |size| size.parse().expect("a size"))],
        })
    }

    fn some(&self, turn: usize, count: usize) -> Vec<Vec<u8>> {
        let from = turn * count % (KEY_COUNT - count);
        self.keys[from..from + count].to_vec()
    }

    async fn call(&self, operation: &str, turn: usize) -> Result<()> {
        match mix_of(operation) {
            Some((share, first, _)) if turn * 37 % 100 < share => self.one(first, turn).await,
            Some((_, _, others)) => {
                for other in others {
                    self.one(other, turn).await?;
                }
                Ok(())
            }
            None => self.one(operation, turn).await,
        }
    }

    async fn one(&self, operation: &str, turn: usize) -> Result<()> {
        let key = self.keys[turn % KEY_COUNT].clone();
        let from_key = || BoundRange::from(Key::from(key.clone())..);
        let read_only = || TransactionOptions::new_optimistic().drop_check(tikv_client::CheckLevel::None);
        match operation {
            "get" => drop(self.raw.get(key).await?),
            "firstGet" => drop(RawClient::new(vec![&self.pd]).await?.get(key).await?),
            "put" => self.raw.put(key, self.value.clone()).await?,
            "batchGet" => drop(self.raw.batch_get(self.some(turn, BATCH_GET_KEYS)).await?),
            "scan" => drop(self.raw.scan(from_key(), SCAN_ROWS).await?),
            "snapshotGet" => drop(self.txn.snapshot(self.ts.clone(), read_only()).get(key).await?),
            "snapshotBatchGet" => {
                let mut snapshot = self.txn.snapshot(self.ts.clone(), read_only());
                snapshot.batch_get(self.some(turn, BATCH_GET_KEYS)).await?.for_each(drop);
            }
            "snapshotScan" => {
                let mut snapshot = self.txn.snapshot(self.ts.clone(), read_only());
                snapshot.scan(from_key(), SCAN_ROWS).await?.for_each(drop);
            }
            _ => self.transaction(operation, turn).await?,
        }
        Ok(())
    }

    /// Such as "txn10-1pc": how many keys, and the way to commit them.
    async fn transaction(&self, operation: &str, turn: usize) -> Result<()> {
        let (count, path) = operation.strip_prefix("txn").and_then(|rest| rest.split_once('-')).expect("an operation");
        let optimistic = TransactionOptions::new_optimistic;
        let options = match path {
            "1pc" => optimistic().try_one_pc().use_async_commit(),
            "async" => optimistic().use_async_commit(),
            "2pc" => optimistic(),
            _ => TransactionOptions::new_pessimistic().try_one_pc().use_async_commit(),
        };
        let mut txn = self.txn.begin_with_options(options).await?;
        let keys = self.some(turn, count.parse().expect("a count"));
        if path == "pessimistic" {
            txn.lock_keys(keys.clone()).await?;
        }
        for key in keys {
            txn.put(key, self.value.clone()).await?;
        }
        txn.commit().await?;
        Ok(())
    }
}

/// The YCSB mixes: the percentage of the first operation, and the operations that make up the rest.
fn mix_of(operation: &str) -> Option<(usize, &str, &[&str])> {
    match operation {
        "ycsb-a" => Some((50, "get", &["put"])),
        "ycsb-b" | "ycsb-d" => Some((95, "get", &["put"])),
        "ycsb-c" => Some((100, "get", &["put"])),
        "ycsb-e" => Some((95, "scan", &["put"])),
        "ycsb-f" => Some((50, "get", &["get", "put"])),
        _ => None,
    }
}

/// A `rate` of 0 means no limit.
struct Phase {
    operation: String,
    callers: usize,
    seconds: f64,
    rate: f64,
}

/// Runs the callers until the deadline, and returns the call count and sampled latencies.
async fn run_phase(clients: &Rc<Clients>, phase: &Phase, seconds: f64) -> (usize, Vec<f64>) {
    let &Phase { callers, rate, .. } = phase;
    let interval = Duration::from_secs_f64(if rate > 0.0 { callers as f64 / rate } else { 0.0 });
    let total = Rc::new(Cell::new(0));
    let samples = Rc::new(RefCell::new(Vec::new()));
    let end = Instant::now() + Duration::from_secs_f64(seconds);
    let tasks: Vec<_> = (0..callers)
        .map(|caller| {
            let (clients, operation) = (clients.clone(), phase.operation.clone());
            let (total, samples) = (total.clone(), samples.clone());
            tokio::task::spawn_local(async move {
                let mut calls = 0;
                let mut due = Instant::now() + interval * caller as u32 / callers as u32;
                loop {
                    let mut start = Instant::now();
                    if start >= end {
                        break;
                    }
                    if !interval.is_zero() {
                        tokio::time::sleep_until(due.into()).await;
                        start = due;
                        due += interval;
                    }
                    clients.call(&operation, caller * 61 + calls).await.expect("an answer");
                    if calls % LATENCY_SAMPLING == 0 {
                        samples.borrow_mut().push(start.elapsed().as_secs_f64() * 1e6);
                    }
                    calls += 1;
                }
                total.set(total.get() + calls);
            })
        })
        .collect();
    for task in tasks {
        task.await.expect("a caller");
    }
    let sorted = {
        let mut all = samples.take();
        all.sort_by(f64::total_cmp);
        all
    };
    (total.get(), sorted)
}

/// User and system time of the process in microseconds.
fn cpu_micros() -> f64 {
    // SAFETY: a zeroed `rusage` is valid, and the call only writes into it.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &mut usage);
        usage
    };
    let micros = |time: libc::timeval| time.tv_sec as f64 * 1e6 + time.tv_usec as f64;
    micros(usage.ru_utime) + micros(usage.ru_stime)
}

/// RSS in MiB, on Linux. The peak in `rusage` would be inherited from the parent process.
fn rss_mb() -> Option<f64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.parse::<f64>().ok()? / 1024.0)
}

async fn serve(pd: String) -> Result<()> {
    let clients = Rc::new(Clients::connect(&pd).await?);
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await.expect("a phase") {
        let mut words = line.split_whitespace();
        let phase = Phase {
            operation: words.next().unwrap_or("get").to_owned(),
            callers: words.next().map_or(256, |word| word.parse().expect("callers")),
            seconds: words.next().map_or(1.0, |word| word.parse().expect("seconds")),
            rate: words.next().map_or(0.0, |word| word.parse().expect("a rate")),
        };
        run_phase(&clients, &phase, phase.seconds / 4.0).await;
        let (before, start) = (cpu_micros(), Instant::now());
        let (count, sorted) = run_phase(&clients, &phase, phase.seconds).await;
        let elapsed = start.elapsed().as_secs_f64();
        let (after, rss) = (cpu_micros(), rss_mb().unwrap_or(0.0));
        let Phase { operation, callers, .. } = &phase;
        let quantile = |q: f64| sorted.get((q * sorted.len().saturating_sub(1) as f64) as usize).unwrap_or(&0.0);
        println!(
            r#"{{"client":"tikv-client","runtime":"rust","operation":"{operation}","callers":{callers},"operations":{count},"seconds":{elapsed},"opsPerSecond":{},"p50Us":{},"p99Us":{},"cpuUsPerOp":{},"rssMb":{rss}}}"#,
            count as f64 / elapsed,
            quantile(0.5),
            quantile(0.99),
            (after - before) / count as f64,
        );
    }
    Ok(())
}

fn main() {
    let pd = std::env::args().nth(1).expect("the address of PD");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    LocalSet::new().block_on(&runtime, serve(pd)).expect("a client");
}
