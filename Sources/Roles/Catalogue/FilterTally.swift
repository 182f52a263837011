import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages

/// Counts how many series have each value of the filters that people choose from a list.
struct FilterTally {
  private struct Value: Hashable {
    let filter: String
    /// The key of a label, or empty.
    let key: String
    /// The value as filters compare it.
    let text: String
  }

  private var series: UInt64 = 0
  private var counts: [Value: (written: String, series: UInt64)] = [:]
  /// The key of each value that was seen, by attribute. Most values occur many times.
  private var compared: [String: [String: String]] = [:]

  /// The most series that are counted, the latest first. This bounds the time for which searches
  /// wait.
  static let maximumSeries = 50_000
  private static let maximumValues = 12
  private static let maximumKeys = 8
  /// The label keys that are not counted, because they name one case or only describe its
  /// diagnosis.
  private static let omittedKeys = [
    Label.patient, Label.study, Label.report, Label.system, Label.source, Label.date, Label.words,
    Label.withdrawn,
  ]

  /// Returns the values of a series as two encoded filters, after the length of the first. The
  /// second has the attributes of free text, whose many values would multiply the combinations
  /// that a count must decode.
  static func values(of central: FileEntry, isOwn: Bool, labels: [Label]) -> [UInt8] {
    let short = labels.filter { !omittedKeys.contains($0.key) && $0.value.utf8.count <= 64 }
    var values = SeriesFilter(
      sites: [central.site], labels: short.prefix(16).map { Label(key: $0.key, value: $0.value) })
    var texts = SeriesFilter()
    for attribute in Attribute.all {
      let stated = attribute.values(of: central, isOwn: isOwn) ?? []
      let forms = stated.map(attribute.matching.normalForm)
      if attribute.isFreeText { texts[attribute] = forms } else { values[attribute] = forms }
    }
    let second = texts.encoded()
    let first = values.encoded()
    var bytes: [UInt8] = []
    bytes.append(bigEndian: UInt32(first.count))
    return bytes + first + second
  }

  /// Counts groups of series, each with its result of ``values(of:isOwn:labels:)``.
  init(_ groups: [(values: [UInt8], series: Int64)]) throws {
    var parts: [ArraySlice<UInt8>: UInt64] = [:]
    for (bytes, count) in groups {
      let length = Int(UInt32(bigEndian: bytes, at: 0) ?? 0)
      series += UInt64(count)
      parts[bytes.dropFirst(4).prefix(length), default: 0] += UInt64(count)
      parts[bytes.dropFirst(4 + length), default: 0] += UInt64(count)
    }
    // The order decides which spelling of a value is shown.
    for (part, count) in parts.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
      add(try SeriesFilter(decoding: Array(part)), series: count)
    }
  }

  private mutating func add(_ values: SeriesFilter, series count: UInt64) {
    for attribute in Attribute.all {
      for text in values[attribute] {
        let key = compared[attribute.name]?[text] ?? attribute.matching.key(ofTyped: text)
        compared[attribute.name, default: [:]][text] = key
        add(Value(filter: attribute.name, key: "", text: key), written: text, count)
      }
    }
    for site in values.sites {
      add(Value(filter: "site", key: "", text: site), written: site, count)
    }
    for label in values.labels {
      let value = Value(filter: "label", key: label.key, text: label.value.lowercased())
      add(value, written: "\(label.key)=\(label.value)", count)
    }
  }

  private mutating func add(_ value: Value, written: String, _ count: UInt64) {
    if !value.text.isEmpty, value.text.utf8.count <= 128 {
      counts[value, default: (written, 0)].series += count
    }
  }

  var result: FilterCounts {
    let sorted = counts.sorted { ($1.value.series, $0.key.text) < ($0.value.series, $1.key.text) }
    var taken: [[String]: Int] = [:]
    var keys: Set = ["", Label.diagnosis]
    var result = FilterCounts(series: series, partial: series >= Self.maximumSeries)
    for (value, count) in sorted {
      if keys.count <= Self.maximumKeys { keys.insert(value.key) }
      let place = [value.filter, value.key]
      guard keys.contains(value.key), taken[place, default: 0] < Self.maximumValues else {
        continue
      }
      taken[place, default: 0] += 1
      result.values.append(
        FilterCount(filter: value.filter, value: count.written, series: count.series))
    }
    return result
  }
}
