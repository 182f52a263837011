import Base
import Messages
import RPC
import SiteMessages

/// What a site does while no master answers (docs/design/site.md#without-the-masters).
package enum Outage {
  /// The longest outage during which a site serves the data that it has.
  package static let longest = Duration.seconds(24 * 3600)

  /// Returns the warning for a person that an answer shows the state at `time`.
  package static func warning(asOf time: Timestamp) -> String {
    "the masters do not answer, so this has only your site's own cases, as they were at "
      + timeText(time)
  }
}

extension ListSeriesReply {
  /// The error to throw if this list of series was made during an outage of the masters, and the
  /// caller cannot use an outdated or incomplete list. It is `MastersUnreachable`, with the time of
  /// the masters' last answer. This property does not check whether there was an outage.
  public var outage: RPCError {
    RPCError(
      .mastersUnreachable,
      "no leading master has answered since \(timeText(milliseconds: asOfMilliseconds))"
        + (omittedFiles > 0 ? ", and the cache lacks some of the files" : ""))
  }
}
