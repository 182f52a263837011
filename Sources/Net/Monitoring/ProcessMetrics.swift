import Base
import Glibc

/// Collects the metrics of this process, with the names that Prometheus's clients use.
public struct ProcessMetrics: Sendable {
  private let startMilliseconds: UInt64

  /// Records the present time as the start of the process, so call it when the process starts.
  public init(clock: any Clock = Runtime.clock) { startMilliseconds = clock.wallMilliseconds() }

  public func collect(into page: inout MetricsPage) {
    page.time(
      "process_start_time_seconds", "When the process started.", milliseconds: startMilliseconds)
    var usage = rusage()
    if getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage) == 0 {
      page.counter(
        "process_cpu_seconds_total", "Processor time of all threads.",
        Self.seconds(usage.ru_utime) + Self.seconds(usage.ru_stime))
    }
    // The kernel answers for /proc from memory.
    if let pages = withoutWaiting(Self.residentPages) {
      page.gauge(
        "process_resident_memory_bytes", "Memory in use.",
        pages * UInt64(max(0, sysconf(Int32(_SC_PAGESIZE)))))
    }
    if let descriptors = try? withoutWaiting({
      try SystemDisk().listDirectory("/proc/self/fd").count
    }) {
      page.gauge("process_open_fds", "Open file descriptors.", UInt64(descriptors))
    }
    var limit = rlimit()
    if getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 {
      page.gauge("process_max_fds", "The most file descriptors.", UInt64(limit.rlim_cur))
    }
  }

  private static func seconds(_ time: timeval) -> Double {
    Double(time.tv_sec) + Double(time.tv_usec) / 1e6
  }

  /// Returns the resident memory in pages: the second number of `statm`.
  private static func residentPages() -> UInt64? {
    guard let file = try? SystemDisk().open("/proc/self/statm", mode: .readOnly),
      let bytes = try? file.read(at: 0, count: 128)
    else { return nil }
    let words = String(decoding: bytes, as: UTF8.self).split(separator: " ")
    return words.count > 1 ? UInt64(words[1]) : nil
  }
}
