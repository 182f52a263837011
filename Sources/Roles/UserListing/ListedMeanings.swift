import Base
import Cases
import Messages
import SentenceModel

/// The vectors of all wordings of the starter lists' findings.
///
/// A sentence model knows few medical words, and the lists know which of them mean the same. So a
/// search that resembles one wording of a finding also finds the clauses with its other wordings.
struct ListedMeanings: Sendable {
  static let findings = StarterList.all.flatMap(\.findings)

  /// The vectors for each of ``findings``.
  private var vectors: [[SentenceVector]] = []

  /// Embeds the wordings, which takes some seconds.
  init(by model: any SentenceEmbedder) async throws {
    var known: [String: SentenceVector] = [:]
    for finding in Self.findings {
      try Task.checkCancellation()
      let texts = finding.words.split(separator: " or ").map {
        $0.filter { $0 != "\"" }.lowercased()
      }
      let new = texts.filter { known[$0] == nil }
      known.merge(zip(new, await blocking { model.vectors(of: new) })) { $1 }
      vectors.append(texts.compactMap { known[$0] })
    }
  }

  /// Returns for each of ``findings`` how similar its nearest wording is to a text.
  func similarities(to text: SentenceVector) -> [Float] {
    vectors.map { $0.map(text.similarity).max() ?? 0 }
  }
}
