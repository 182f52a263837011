import Base
import Messages
import RPC
import SiteMessages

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
