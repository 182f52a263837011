import Glibc

/// Formats numbers for people.
package enum Units {
  /// The value with `digits` decimal places, halves rounded away from zero.
  package static func fixed(_ value: Double, digits: Int) -> String {
    guard value.isFinite else { return "-" }
    var scale = 1.0
    for _ in 0..<digits { scale *= 10 }
    let scaled = (abs(value) * scale).rounded()
    guard scaled < 9e15 else { return "\(value)" }
    let whole = UInt64(scaled)
    let sign = value < 0 && whole > 0 ? "-" : ""
    if digits == 0 { return sign + String(whole) }
    let unit = UInt64(scale)
    let fraction = String(whole % unit)
    let padding = String(repeating: "0", count: digits - fraction.count)
    return "\(sign)\(whole / unit).\(padding)\(fraction)"
  }

  /// Formats a size in binary units: "0 B", "1023 B", "1.5 KiB", "20.0 MiB".
  package static func bytes(_ count: UInt64) -> String {
    if count < 1024 { return "\(count) B" }
    let names = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"]
    var value = Double(count) / 1024
    var index = 0
    // 1023.95 would become "1024.0".
    while value >= 1023.95, index < names.count - 1 {
      value /= 1024
      index += 1
    }
    return "\(fixed(value, digits: 1)) \(names[index])"
  }

  package static func rate(bytesPerSecond: Double) -> String {
    guard bytesPerSecond.isFinite, bytesPerSecond >= 0, bytesPerSecond < 1e18 else { return "-" }
    return bytes(UInt64(bytesPerSecond)) + "/s"
  }

  /// Formats a duration: "0.4 s", "12.3 s", "2 min 05 s", "3 h 07 min", "2 d 04 h".
  package static func duration(seconds: Double) -> String {
    guard seconds.isFinite, seconds >= 0, seconds < 1e12 else { return "-" }
    if seconds < 59.95 { return fixed(seconds, digits: 1) + " s" }
    let total = UInt64(seconds.rounded())
    if total < 3600 { return "\(total / 60) min \(two(total % 60)) s" }
    if total < 86_400 { return "\(total / 3600) h \(two(total % 3600 / 60)) min" }
    return "\(total / 86_400) d \(two(total % 86_400 / 3600)) h"
  }

  /// Formats `done` as a whole percentage of `total`. Returns "100%" only if everything is done.
  package static func percent(_ done: UInt64, of total: UInt64) -> String {
    guard total > 0 else { return "100%" }
    if done >= total { return "100%" }
    return "\(min(99, UInt64(Double(done) / Double(total) * 100)))%"
  }

  /// Formats milliseconds since 1970 in UTC, as "2026-11-23 16:04:05Z". Returns "-" for 0, which
  /// means unknown.
  package static func time(milliseconds: UInt64) -> String {
    guard milliseconds > 0, milliseconds < 253_402_300_800_000 else { return "-" }
    var seconds = time_t(milliseconds / 1000)
    var parts = tm()
    gmtime_r(&seconds, &parts)
    let date =
      "\(parts.tm_year + 1900)-\(two(parts.tm_mon + 1))-\(two(parts.tm_mday))"
    return "\(date) \(two(parts.tm_hour)):\(two(parts.tm_min)):\(two(parts.tm_sec))Z"
  }

  /// Returns a number with its noun, as in "3 files" or "1 file". The default plural adds "s".
  package static func count(
    _ number: some BinaryInteger, _ singular: String, _ plural: String? = nil
  ) -> String {
    "\(number) \(number == 1 ? singular : plural ?? singular + "s")"
  }

  private static func two(_ value: some BinaryInteger) -> String {
    value < 10 ? "0\(value)" : "\(value)"
  }
}

/// Replaces control and format characters, so that foreign text, such as a file name from another
/// site's metadata, cannot control the terminal.
package func printable(_ text: String) -> String {
  var result = ""
  for scalar in text.unicodeScalars {
    switch scalar.properties.generalCategory {
    case .control, .format, .lineSeparator, .paragraphSeparator, .privateUse, .unassigned,
      .surrogate:
      result += "?"
    default: result.unicodeScalars.append(scalar)
    }
  }
  return result
}

/// Splits "key=value" at the first "=", or returns nil if the text has no "=" or no key.
///
/// Compares bytes, because "=" and a combining mark at the start of the value form one `Character`.
package func keyAndValue(_ text: String) -> (key: String, value: String)? {
  let bytes = text.utf8
  guard let equals = bytes.firstIndex(of: UInt8(ascii: "=")), equals > bytes.startIndex else {
    return nil
  }
  return (
    String(Substring(bytes[..<equals])), String(Substring(bytes[bytes.index(after: equals)...]))
  )
}

/// Returns the text cut to `width` characters, with "…" at the end. This suits sentences.
package func cutAtEnd(_ text: String, to width: Int) -> String {
  text.count > width ? text.prefix(max(0, width - 1)) + "…" : text
}

/// Returns the text cut to `width` characters, with "…" in the middle. This suits names, which
/// often differ at their ends.
package func shortened(_ text: String, to width: Int) -> String {
  guard text.count > width else { return text }
  guard width > 3 else { return String(text.prefix(max(0, width))) }
  let tail = (width - 1) / 2
  return text.prefix(width - 1 - tail) + "…" + text.suffix(tail)
}
