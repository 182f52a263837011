import ArgumentParser
import Base
import Cases
import ClusterClient
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

/// The filters of `ls`, `query` and `export`: an option for each of ``Filter/all``.
///
/// ArgumentParser finds options by reflection, and reads their values by decoding. This type does
/// both from the list, so that a new filter needs no property.
struct FilterOptions: ParsableArguments, CustomReflectable, Sendable {
  static let title = "Filters (all must match; repeat one, except --text, to accept several values)"

  /// The given values, by the names of their filters.
  private var values: [String: [String]] = [:]

  private struct Key: CodingKey {
    let stringValue: String
    var intValue: Int? { nil }

    init(stringValue: String) { self.stringValue = stringValue }
    init?(intValue: Int) { nil }
  }

  init() {}

  init(from decoder: any Decoder) throws {
    let given = try decoder.container(keyedBy: Key.self)
    for filter in Filter.all where filter.option != nil {
      let key = Key(stringValue: filter.name)
      values[filter.name] =
        if filter.isRepeatable {
          try given.decode(Option<[String]>.self, forKey: key).wrappedValue
        } else {
          try given.decode(Option<String?>.self, forKey: key).wrappedValue.map { [$0] }
        }
    }
  }

  var customMirror: Mirror { Mirror(self, children: Self.options) }

  /// The definitions of the options. The parser asks for them many times, and only reads them.
  nonisolated(unsafe) private static let options: [Mirror.Child] =
    Filter.all.compactMap { filter -> Mirror.Child? in
      guard let option = filter.option else { return nil }
      let help = ArgumentHelp(filter.help, valueName: filter.valueName)
      let name = NameSpecification.customLong(option)
      if filter.isRepeatable {
        return (filter.name, Option<[String]>(wrappedValue: [], name: name, help: help))
      }
      return (filter.name, Option<String?>(name: name, help: help))
    }

  var isEmpty: Bool { values.values.allSatisfy(\.isEmpty) }

  /// Says why the filters may have matched nothing.
  var noMatchText: String {
    let hasWords = ["text", "find"].contains { values[$0]?.isEmpty == false }
    let cause = "cases without a report are not listed for a finding, nor for its absence; "
    return "no series matches all filters; " + (hasWords ? cause : "") + "leave one filter out"
  }

  /// Says how many series the words leave out although their reports may have the finding. Only
  /// `ls` shows these series.
  ///
  /// - Returns: the value of the JSON key `apart`, or nil if the filter leaves nothing apart.
  func remarkOnApart(at site: Site, _ output: Output) async throws -> JSONValue? {
    var filter = try filter()
    guard filter.verdicts.isEmpty, !(filter.text + filter.find).isEmpty else { return nil }
    var counts: JSONObject = [:]
    var total: UInt64 = 0
    for verdict in [ApartReason.suspected, .unknown].map(\.rawValue) {
      filter.verdicts = [verdict]
      let request = ListSeriesRequest(filter: filter, limit: 1, withCounts: true)
      // The command itself reports a daemon that keeps failing.
      guard let found = try? await site.list(request, showsGaps: true).counts else {
        output.remark("the series that the words leave out were not counted; 'ls' lists them")
        return nil
      }
      counts[verdict] = JSONValue(found.series)
      total += found.series
    }
    if total > 0 {
      output.remark(
        "left out: \(total) series whose reports only suspect the words, or are in a language"
          + " without word lists; --verdict selects them")
    }
    return .object(counts)
  }

  func validate() throws { _ = try filter() }

  func filter() throws -> SeriesFilter {
    try validated { try Filter.parse(.commandLine) { values[$0.name] ?? [] } }
  }
}

/// Parses a filter or a time, and turns a refusal into an error of usage.
func validated<Value>(_ parse: () throws -> Value) throws -> Value {
  do { return try parse() } catch let error as InvalidText {
    throw ValidationError(printable(error.description))
  }
}
