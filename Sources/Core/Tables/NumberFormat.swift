import Glibc

/// What the format of a workbook's cell says about its value (ECMA-376, part 1, 18.8.30 and 31).
struct NumberFormat {
  private enum Style {
    case plain
    case percent
    /// Days since the workbook's first day, with the time as their fraction.
    case date
    /// The same without a shown day, so that a small number may be a duration.
    case clock
    /// Elapsed time. The unit is the length of its first part in seconds.
    case duration(unit: Int)
    /// Digits with zeros and literals around them, as ids and codes have.
    case pattern(FormatSection)
  }

  /// The styles of numbers, with the conditions under which they apply. The first that fits counts.
  private var styles: [(condition: FormatSection.Condition?, style: Style)] = []
  /// The literals before and after a text.
  private var frame = (before: "", after: "")

  static let plain = NumberFormat(builtIn: 0)

  /// The formats from 27 to 36 and from 50 to 58 are East Asian, and those from 59 are Thai.
  init(builtIn number: Int) {
    let style: Style =
      switch number {
      case 2, 60: .pattern(FormatSection("0.00"))
      case 9, 10, 67, 68: .percent
      case 46, 79: .duration(unit: 3600)
      case 18...21, 45, 47, 75, 76, 78, 80: .clock
      case 14...17, 22, 27...36, 50...58, 71...74, 77, 81: .date
      default: .plain
      }
    styles = [(nil, style)]
  }

  init(code: String) {
    let sections = FormatSection.all(in: code)
    for section in sections where section.marks != "@" {
      styles.append((section.condition, Self.style(of: section)))
    }
    guard let text = sections.last, text.marks == "@" else { return }
    frame = (text.literals[0], text.literals[1])
    if styles.isEmpty { styles = [(nil, .pattern(text))] }
  }

  private static func style(of section: FormatSection) -> Style {
    if let unit = section.elapsedUnit { return .duration(unit: unit) }
    if section.hasTimeLetters { return section.hasDayLetters ? .date : .clock }
    if section.marks.contains("%") { return .percent }
    let halves = section.marks.split(separator: ".", omittingEmptySubsequences: false)
    let isNumber = halves.count <= 2 && halves.joined().allSatisfy { "0#".contains($0) }
    return isNumber && !halves[0].isEmpty ? .pattern(section) : .plain
  }

  /// Returns a text with the literals of its format.
  func text(of text: String) -> String { text.isEmpty ? "" : frame.before + text + frame.after }

  /// Returns a number as a text. A date has the form 2026-03-14, whatever the workbook shows.
  func text(of number: Double, from1904: Bool) -> String {
    let style = styles.first { $0.condition?.holds(for: number) != false }?.style ?? .plain
    switch style {
    case .percent: return Self.digits(100 * number) + "%"
    case .pattern(let section) where number == 0 || (1e-4..<1e15).contains(number):
      return section.filled(with: Self.digits(number))
    case .duration(let unit) where abs(number) < 1e9: return Self.duration(of: number, unit: unit)
    case .clock where (1..<366).contains(number): return Self.duration(of: number, unit: 3600)
    case .date, .clock:
      guard (0..<2_900_000).contains(number) else { return Self.digits(number) }
      return Self.time(of: number, from1904: from1904)
    default: return Self.digits(number)
    }
  }

  /// Writes 36:00:00 in hours, 2160:00 in minutes, and 129600 in seconds.
  private static func duration(of days: Double, unit: Int) -> String {
    let seconds = Int((abs(days) * 86_400).rounded())
    var text = "\(days < 0 ? "-" : "")\(seconds / unit)"
    if unit > 60 { text += printed(":%02d", Int32(seconds / 60 % 60)) }
    if unit > 1 { text += printed(":%02d", Int32(seconds % 60)) }
    return text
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
