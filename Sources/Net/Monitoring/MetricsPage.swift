import Base

/// The metrics of a daemon in Prometheus's text format 0.0.4.
///
/// Samples with the same name form a family, whose kind and help are those of its first sample.
public struct MetricsPage: Sendable {
  /// The names and values of a sample's Prometheus labels.
  public typealias Labels = [(String, String)]

  private enum Kind: String { case counter, gauge, histogram, summary }

  private struct Family {
    var kind: Kind
    var help: String
    var samples = ""
  }

  private var families: [String: Family] = [:]

  public init() {}

  /// Adds a gauge: a metric that can rise and fall.
  public mutating func gauge(
    _ name: String, _ help: String, _ value: Double, _ labels: Labels = []
  ) {
    add(.gauge, name, help, [("", labels, value)])
  }

  public mutating func gauge(
    _ name: String, _ help: String, _ value: UInt64, _ labels: Labels = []
  ) {
    gauge(name, help, Double(value), labels)
  }

  /// Adds a gauge that is 1 for true and 0 for false.
  public mutating func flag(
    _ name: String, _ help: String, _ value: Bool, _ labels: Labels = []
  ) {
    gauge(name, help, value ? 1.0 : 0.0, labels)
  }

  /// Adds a gauge with a date, converted from milliseconds to seconds since 1970. Adds nothing if
  /// the date is 0, which means never.
  public mutating func time(
    _ name: String, _ help: String, milliseconds: UInt64, _ labels: Labels = []
  ) {
    if milliseconds > 0 { gauge(name, help, Double(milliseconds) / 1000, labels) }
  }

  /// Adds a counter: a metric that only rises until the daemon restarts. Pass a `name` that ends
  /// with "_total".
  public mutating func counter(
    _ name: String, _ help: String, _ value: Double, _ labels: Labels = []
  ) {
    add(.counter, name, help, [("", labels, value)])
  }

  public mutating func counter(
    _ name: String, _ help: String, _ value: UInt64, _ labels: Labels = []
  ) {
    counter(name, help, Double(value), labels)
  }

  /// Adds a histogram of durations, in seconds. Pass a `name` that ends with "_seconds".
  public mutating func histogram(
    _ name: String, _ help: String, _ value: DurationHistogram, _ labels: Labels = []
  ) {
    var samples: [(String, Labels, Double)] = []
    var total: UInt64 = 0
    for (index, count) in value.counts.enumerated() {
      total += count
      let bound = index < DurationHistogram.bounds.count ? DurationHistogram.bounds[index] : nil
      let text = Self.text(bound.map { Double($0) / 1e9 } ?? .infinity)
      samples.append(("_bucket", labels + [("le", text)], Double(total)))
    }
    samples.append(("_sum", labels, Double(value.sumNanoseconds) / 1e9))
    samples.append(("_count", labels, Double(total)))
    add(.histogram, name, help, samples)
  }

  /// Adds the sum and the number of recorded values.
  mutating func summary(
    _ name: String, _ help: String, sum: Double, count: UInt64, _ labels: Labels
  ) {
    add(.summary, name, help, [("_sum", labels, sum), ("_count", labels, Double(count))])
  }

  private mutating func add(
    _ kind: Kind, _ name: String, _ help: String, _ samples: [(String, Labels, Double)]
  ) {
    var lines = ""
    for (suffix, labels, value) in samples {
      lines += name + suffix
      if !labels.isEmpty {
        let pairs = labels.map { "\($0)=\"\(Self.escaped($1, quotes: true))\"" }
        lines += "{\(pairs.joined(separator: ","))}"
      }
      lines += " \(Self.text(value))\n"
    }
    families[name, default: Family(kind: kind, help: help)].samples += lines
  }

  /// All metrics in Prometheus's text format, sorted by name.
  public var text: String {
    var text = ""
    for (name, family) in families.sorted(by: { $0.key < $1.key }) {
      if !family.help.isEmpty {
        text += "# HELP \(name) \(Self.escaped(family.help, quotes: false))\n"
      }
      text += "# TYPE \(name) \(family.kind.rawValue)\n" + family.samples
    }
    return text
  }

  private static func escaped(_ text: String, quotes: Bool) -> String {
    var escaped = ""
    for scalar in text.unicodeScalars {
      switch scalar {
      case "\\": escaped += "\\\\"
      case "\n": escaped += "\\n"
      case "\"" where quotes: escaped += "\\\""
      default: escaped.unicodeScalars.append(scalar)
      }
    }
    return escaped
  }

  /// Formats a value: whole numbers without a fraction, and infinities and NaN as Go names them.
  private static func text(_ value: Double) -> String {
    if value.isNaN { return "NaN" }
    if value.isInfinite { return value < 0 ? "-Inf" : "+Inf" }
    if abs(value) < 0x1p53, value == value.rounded() { return "\(Int64(value))" }
    return "\(value)"
  }
}
