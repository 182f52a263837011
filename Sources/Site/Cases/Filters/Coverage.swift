import Base
import Messages
import RPC
import SiteMessages

extension SeriesFilter {
  /// Checks that a user's daemon has applied the attributes and the verdicts. An older daemon drops
  /// them, and would answer with series that do not match.
  ///
  /// - Parameter coverage: the confirmation in a message of the answer.
  package func confirm(_ coverage: AttributeCoverage?) throws(RPCError) {
    if coverage == nil, !verdicts.isEmpty { throw Self.unknown("verdict") }
    guard coverage == nil, let ignored = attributes.first(where: { !$0.admitsUncompared }) else {
      return
    }
    throw Self.unknown(ignored.name)
  }

  /// Returns the refusal of an attribute that the user's daemon does not have.
  package static func unknown(_ name: String) -> RPCError {
    RPCError(
      .unanswerableFilter,
      "the user's daemon is too old for the filter '\(name.prefix(64))'; ask an operator to"
        + " upgrade it")
  }
}

extension AttributeCoverage {
  /// The warning that an answer may lack series, or nil if all were compared.
  package var warning: String? {
    guard uncomparedSeries > 0 else { return nil }
    return "\(uncomparedSeries) series could not be compared with the filter, because their"
      + " attributes have not been read yet; 'sfmedir status' shows the progress"
  }

  /// Adds the number of series that were not compared to a summary, unless it is 0.
  package func add(to line: inout JSONObject) {
    if uncomparedSeries > 0 { line["uncompared_series"] = JSONValue(uncomparedSeries) }
  }

  /// Throws if the answer may lack series. An export must not look complete then.
  package func requireComplete() throws(RPCError) {
    if let warning { throw RPCError(.unanswerableFilter, warning) }
  }
}
