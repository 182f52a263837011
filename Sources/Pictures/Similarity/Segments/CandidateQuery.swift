/// What the first stage of a search must know to find the pictures that ``Search`` then ranks.
public struct CandidateQuery: Sendable {
  public let descriptor: DescriptorQuery
  let encoded: Search.Encoded?
  let examples: [Feedback.Example]
  public let scope: SearchScope
  /// The search wants this many different units.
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

  /// The embeddings of the query and of its liked examples. Empty if descriptors rank alone.
  public var embeddings: [Embedding] {
    encoded.map { [$0.embedding] + examples.compactMap(\.embedding) } ?? []
  }
}
