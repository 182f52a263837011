import Cases
import ImagePipeline
import Messages
import RPC

/// Counts how many series have each value of the filters that people choose from a list.
struct FilterTally {
  private struct Value: Hashable {
    let filter: String
    /// The key of a label, or empty.
    let key: String
    /// The value in lower case, as filters compare it.
    let text: String
  }

  private var series: UInt64 = 0
  private var counts: [Value: (written: String, series: UInt64)] = [:]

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

  /// Returns the values of a series, as a filter that has all of them.
  static func values(of central: FileEntry, labels: [Label]) -> SeriesFilter {
    let dicom = central.metadata?.dicom ?? DicomAttributes()
    let short = labels.filter { !omittedKeys.contains($0.key) && $0.value.utf8.count <= 64 }
    return SeriesFilter(
      modalities: [dicom.modality], planes: [dicom.plane], bodyParts: [dicom.standardBodyPart],
      sexes: [dicom.standardSex], sites: [central.site],
      labels: short.prefix(16).map { Label(key: $0.key, value: $0.value) })
  }

  mutating func add(_ values: SeriesFilter, series count: UInt64) {
    series += count
    let plain = [
      ("modality", values.modalities), ("body_part", values.bodyParts), ("plane", values.planes),
      ("sex", values.sexes), ("site", values.sites),
    ].flatMap { filter, texts in texts.map { (filter, "", $0) } }
    for (filter, key, text) in plain + values.labels.map({ ("label", $0.key, $0.value) })
    where (1...64).contains(text.utf8.count) {
      let value = Value(filter: filter, key: key, text: text.lowercased())
      counts[value, default: (key.isEmpty ? text : "\(key)=\(text)", 0)].series += count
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
