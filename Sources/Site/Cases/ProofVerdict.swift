import Base

/// What the proof of a mirror says about the archive (docs/formats/proof.md).
package enum ProofVerdict: String, Sendable {
  case complete
  /// The proof has found no difference, but has not compared the contents of the files.
  case listsAgree = "lists_agree"
  case notComplete = "not_complete"

  package init(hasFaults: Bool, comparesContents: Bool) {
    self = hasFaults ? .notComplete : comparesContents ? .complete : .listsAgree
  }

  /// Reads a statement. One without a verdict has compared only lists, whatever it calls itself.
  package init(of statement: JSONObject) {
    let former = Self(hasFaults: statement.bool("complete") != true, comparesContents: false)
    self = statement.string("verdict").flatMap { Self(rawValue: $0) } ?? former
  }

  package var headline: String {
    switch self {
    case .complete: "Complete"
    case .listsAgree: "Lists agree; contents not compared"
    case .notComplete: "Not complete"
    }
  }

  /// Returns a statement of any version with the keys and meanings of this one.
  package static func restating(_ statement: JSONObject) -> JSONObject {
    let verdict = Self(of: statement)
    var restated = statement
    restated["complete"] = .bool(verdict == .complete)
    restated["verdict"] = .string(verdict.rawValue)
    restated["contents_compared"] = .bool(statement.bool("contents_compared") == true)
    return restated
  }
}
