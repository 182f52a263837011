/// The input of the first stage of a search, which preselects the stored pictures that ``Search``
/// then ranks: the query's descriptor and embedding, examples from relevance feedback, the filter,
/// and the number of wanted results.
public struct CandidateQuery: Sendable {
  public let descriptor: DescriptorQuery
  let encoded: Search.Encoded?
  let examples: [Feedback.Example]
  public let scope: SearchScope
  /// The number of different patients, series or pictures that the search wants.
  public let count: Int
  public let unit: ResultUnit

  public init(
    _ descriptor: DescriptorQuery, _ encoded: Search.Encoded?, examples: [Feedback.Example] = [],
    in scope: SearchScope, count: Int, of unit: ResultUnit
  ) {
    self.descriptor = descriptor
    self.encoded = encoded
    self.examples = Feedback.scanned(among: examples)
    self.scope = scope
    self.count = count
    self.unit = unit
  }

  /// The embeddings whose neighbours a search must find: that of the query, and those of the last
  /// four examples that a person has marked as relevant. The list is empty if the query has no
  /// embedding.
  public var embeddings: [Embedding] {
    encoded.map { [$0.embedding] + examples.compactMap(\.embedding) } ?? []
  }
}
