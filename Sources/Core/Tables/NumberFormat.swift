import Glibc

/// What the format of a workbook's cell says about its number (ECMA-376, part 1, 18.8.30 and 31).
enum NumberFormat: Equatable {
  case plain
  /// At least so many digits before and after the point, as ids and codes have.
  case padded(before: Int, after: Int)
  case percent
  /// Days since the workbook's first day, with the time as their fraction.
  case date

  init(builtIn number: Int) {
    switch number {
    case 2: self = .padded(before: 1, after: 2)
    case 9, 10: self = .percent
    case 14...22, 27...36, 45...47, 50...58: self = .date
    default: self = .plain
    }
  }

  init(code: String) {
    // Quoted texts, escaped characters and brackets, such as colours, say nothing about the number.
    var marks = ""
    var rest = code.lowercased()[...]
    while let mark = rest.popFirst(), mark != ";" {
      switch mark {
      case "\"", "[": rest = rest.drop { $0 != (mark == "[" ? "]" : "\"") }.dropFirst()
      case "\\", "_", "*": rest = rest.dropFirst()
      default: marks.append(mark)
      }
    }
    let halves = marks.filter { $0 != " " }.split(separator: ".")
    if code.lowercased().hasPrefix("[h") {
      // A duration is no day.
      self = .plain
    } else if marks.contains(where: "ydhms".contains), marks != "standard" {
      self = .date
    } else if marks.contains("%") {
      self = .percent
    } else if (1...2).contains(halves.count), halves.joined().allSatisfy({ $0 == "0" }) {
      let counts = halves.map { min($0.count, 64) } + [0]
      self = .padded(before: counts[0], after: counts[1])
    } else {
      self = .plain
    }
  }

  /// Returns a number as a text. A date has the form 2026-03-14, whatever the workbook shows.
  func text(of number: Double, from1904: Bool) -> String {
    switch self {
    case .percent: return Self.digits(100 * number) + "%"
    case .padded(let before, let after) where number == 0 || (1e-4..<1e15).contains(number):
      // Digits that the format hides stay.
      let parts = Self.digits(number).split(separator: ".").map(String.init) + [""]
      let fraction = parts[1] + String(repeating: "0", count: max(0, after - parts[1].count))
      return String(repeating: "0", count: max(0, before - parts[0].count)) + parts[0]
        + (fraction.isEmpty ? "" : ".\(fraction)")
    case .date where (0..<2_900_000).contains(number):
      return Self.time(of: number, from1904: from1904)
    default: return Self.digits(number)
    }
  }

  /// Writes the 15 digits that Excel keeps. A larger number has an exponent.
  private static func digits(_ number: Double) -> String {
    if abs(number) < 1e15, let whole = Int(exactly: number) { return String(whole) }
    return printed("%.15G", number)
  }

  private static func time(of days: Double, from1904: Bool) -> String {
    // Excel counts a 29 February 1900.
    let unixDay = from1904 ? 24_107.0 : days < 60 ? 25_568 : 25_569
    var seconds = Int(((days - unixDay) * 86_400).rounded())
    var parts = tm()
    gmtime_r(&seconds, &parts)
    let day = printed("%04d-%02d-%02d", parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday)
    let clock = printed("%02d:%02d:%02d", parts.tm_hour, parts.tm_min, parts.tm_sec)
    return days < 1 ? clock : clock == "00:00:00" ? day : "\(day) \(clock)"
  }

  private static func printed(_ format: String, _ values: any CVarArg...) -> String {
    var text = [CChar](repeating: 0, count: 32)
    let count = withVaList(values) { vsnprintf(&text, 32, format, $0) }
    return String(decoding: text.prefix(Int(count)).map(UInt8.init), as: UTF8.self)
  }
}
