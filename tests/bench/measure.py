"""Measuring: fio over NBD, what a process costs, the mood of FLUSH, medians."""
import contextlib
import json
import os
import statistics
import subprocess
import tempfile
import time

DETAILS = "\n### Details\n"  # the rest of a part is printed, but left out of docs/internals/measurements.md
CPU_CLOCK = 2  # of a process, as the scheduler counts
FLUSH_SAMPLES = 21
FIRST_THREAD = "first"


def cpu_seconds(pid):
    """User and system time of the whole process so far, its io_uring workers included: by its CPU-time clock (the number that
    clock_getcpuclockid(3) gives), as /proc counts in hundredths of a second."""
    return time.clock_gettime(~pid << 3 | CPU_CLOCK)


def thread_cpu_seconds(pid, by_name=True):
    """The same by the names of threads, with those of one name together; or by their ids."""
    found = {}
    for task in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), \
                open(f"/proc/{pid}/task/{task}/comm", encoding="ascii") as comm, \
                open(f"/proc/{pid}/task/{task}/schedstat", encoding="ascii") as spent:
            name = task if not by_name else comm.read().strip() if int(task) != pid else FIRST_THREAD
            found[name] = found.get(name, 0) + int(spent.read().split()[0]) / 1e9
    return found


def device_read_bytes(pid):
    """What it has had fetched from block devices so far (proc_pid_io(5))."""
    with open(f"/proc/{pid}/io", encoding="ascii") as counts:
        return next(int(line.split()[1]) for line in counts if line.startswith("read_bytes"))


def resident_mib(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as status:
        return next(int(line.split()[1]) / 1024 for line in status if line.startswith("VmRSS"))


def stolen_seconds():
    """For how long the hypervisor has kept this machine's processors from running, all together (proc_stat(5))."""
    with open("/proc/stat", encoding="ascii") as counts:
        return int(counts.readline().split()[8]) / os.sysconf("SC_CLK_TCK")


def idle_cpu_percent(pid, seconds):
    before = cpu_seconds(pid)
    time.sleep(seconds)
    return 100 * (cpu_seconds(pid) - before) / seconds


def flush_us(directory):
    """The median of a 4 KiB overwrite made durable, in microseconds: a disk has moods, and no figure with a flush in it
    means anything without this one beside it."""
    samples = []
    with tempfile.NamedTemporaryFile(dir=directory) as probe:
        for i in range(FLUSH_SAMPLES):
            os.pwrite(probe.fileno(), bytes([i]) * 4096, 0)
            began = time.perf_counter()
            os.fdatasync(probe.fileno())
            samples.append((time.perf_counter() - began) * 1e6)
    return statistics.median(samples)


def fio(target, rw, block, depth, seconds, size, more=()):
    """One fio run; `target` is an NBD URI or a file (then direct, io_uring). Returns {iops, mib_s, ios, p50_us ...}."""
    engine = (["--ioengine=nbd", f"--uri={target}"] if target.startswith("nbd") else
              ["--ioengine=io_uring", "--direct=1", f"--filename={target}"])
    with tempfile.NamedTemporaryFile(prefix="fio.", suffix=".json") as output:
        command = ["fio", "--name=bench", *engine, f"--rw={rw}", f"--bs={block}", f"--iodepth={depth}",
                   f"--size={size}", "--randrepeat=0", f"--output={output.name}", "--output-format=json", *more]
        if seconds:
            command += [f"--runtime={seconds}", "--time_based"]
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(command)}\n{done.stdout}{done.stderr}")
        with open(output.name, encoding="utf-8") as text:
            raw = text.read()
    job = json.loads(raw[raw.index("{"):])["jobs"][0]
    return summarise([job[kind] for kind in ("read", "write") if job[kind]["total_ios"]])


def flush(uri):
    """What was written is on stable storage, so that the next run does not pay for it."""
    import nbd  # python3-libnbd

    client = nbd.NBD()
    client.connect_uri(uri)
    client.flush()
    client.shutdown()


def summarise(kinds):
    """Reads and writes of one job as one figure: rates add up, percentiles are the worse of the two."""
    def percentile(kind, which):
        return kind["clat_ns"].get("percentile", {}).get(which, 0) / 1000

    return {
        "iops": sum(k["iops"] for k in kinds),
        "mib_s": sum(k["bw_bytes"] for k in kinds) / (1 << 20),
        "ios": sum(k["total_ios"] for k in kinds),
        "bytes": sum(k["io_bytes"] for k in kinds),
        "p50_us": max(percentile(k, "50.000000") for k in kinds),
        "p99_us": max(percentile(k, "99.000000") for k in kinds),
        "p999_us": max(percentile(k, "99.900000") for k in kinds),
        "max_us": max(k["clat_ns"]["max"] for k in kinds) / 1000,
    }


def fio_served(pid, *arguments, **named):
    """fio(), and what it cost the server: CPU seconds per million I/Os, and how much it read from a device for 100 bytes."""
    before, read_before = cpu_seconds(pid), device_read_bytes(pid)
    figures = fio(*arguments, **named)
    figures["cpu_s_per_mio"] = (cpu_seconds(pid) - before) * 1e6 / max(figures["ios"], 1)
    figures["from_device"] = 100 * (device_read_bytes(pid) - read_before) / max(figures["bytes"], 1)
    return figures


def medians(runs):
    """Figure by figure over several runs of one thing."""
    return {key: statistics.median(run[key] for run in runs) for key in runs[0]}
