import Base
import Messages
import SiteMessages

/// The reason why a search by words lists a series below its matches
/// (docs/use/search.md#listed-apart).
package enum ApartReason: String, CaseIterable, Sendable {
  /// The report only suspects a finding.
  case suspected
  /// The report has the words, in a language without word lists.
  case unknown
  /// The report affirms something of a similar meaning.
  case related
}

extension ApartCounts {
  /// The form that the command line and the HTTP API share.
  package var json: JSONObject {
    [
      "suspected": JSONValue(suspected), "unknown": JSONValue(unknown),
      "has_sentence_model": .bool(hasSentenceModel), "unembedded": JSONValue(unembedded),
    ]
  }
}
