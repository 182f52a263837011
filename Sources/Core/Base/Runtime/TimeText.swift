import Glibc

/// Formats a time in milliseconds since 1970 as "2026-01-31T23:59:59Z".
public func timeText(milliseconds: UInt64) -> String {
  var seconds = time_t(milliseconds / 1000)
  var parts = tm()
  gmtime_r(&seconds, &parts)
  return String(unsafeUninitializedCapacity: 40) { buffer in
    buffer.withMemoryRebound(to: CChar.self) {
      strftime($0.baseAddress!, $0.count, "%Y-%m-%dT%H:%M:%SZ", &parts)
    }
  }
}

/// Formats a time as "2026-01-31T23:59:59Z".
public func timeText(_ time: Timestamp) -> String { timeText(milliseconds: time.milliseconds) }
