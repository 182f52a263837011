import COpenBLAS

/// Reorders search results by the pictures that a person has marked as relevant or irrelevant
/// (docs/design/search.md#examples). It scores results with a ridge regression whose target is 1
/// for the query and the relevant pictures, and 0 for the irrelevant ones.
public struct Feedback {
  /// A picture that a person has marked as relevant or as irrelevant for a query.
  public struct Example: Sendable {
    let descriptor: Descriptor
    public let embedding: Embedding?
    let isLiked: Bool

    public init(descriptor: Descriptor, embedding: Embedding?, isLiked: Bool) {
      self.descriptor = descriptor
      self.embedding = embedding
      self.isLiked = isLiked
    }
  }

  /// The query, followed by the examples. If the query has no embedding, descriptors are compared.
  let examples: [Example]

  public static let maximumExamples = 50
  private static let ridge = 0.3
  /// The weight that gives a certain code half the length of an embedding, so that its class counts
  /// too.
  private static let contentWeight: Float = 0.5 / 192

  /// Returns the last four of the examples that a person has marked as relevant. A search adds the
  /// stored pictures near these examples to its candidates, which costs a scan of all pictures for
  /// each example.
  public static func scanned(among examples: [Example]) -> [Example] {
    examples.filter(\.isLiked).suffix(4)
  }

  /// Returns a score for each candidate. A higher score is better.
  func scores(of candidates: [DescriptorSet.Entry]) -> [Float] {
    let main = examples[0].embedding == nil ? Descriptor.byteCount : Embedding.count
    let size = main + Descriptor.contentBytes
    func vector(_ descriptor: Descriptor, _ embedding: Embedding?) -> [Float] {
      let values = descriptor.values.map(Float.init)
      let first =
        main == values.count ? values : embedding?.unit ?? Array(repeating: 0, count: main)
      return first + values[Descriptor.appearanceBytes...].map { $0 * Self.contentWeight }
    }
    let stored = candidates.map { vector($0.descriptor, $0.embedding) }
    // What all candidates have in common says nothing about the reader's choice.
    var mean = [Float](repeating: 0, count: size)
    for row in stored { cblas_saxpy(blasint(size), 1 / Float(stored.count), row, 1, &mean, 1) }
    func centred(_ row: [Float]) -> [Float] {
      let all = zip(row, mean).map(-)
      return Array(all[..<main]).normalized + all[main...]
    }
    let rows = examples.flatMap { centred(vector($0.descriptor, $0.embedding)) }
    let count = examples.count
    var gram = Matrix.products(rows, rows, inner: size).map(Double.init)
    for at in 0..<count { gram[at * count + at] += Self.ridge }
    var weights = examples.map { $0.isLiked ? 1.0 : 0 }
    let status = sfmedir_solve_positive(Int32(count), 1, &gram, &weights)
    precondition(status == 0, "a Gram matrix with a ridge is positive, but got \(status)")
    let cosines = Matrix.products(stored.flatMap(centred), rows, inner: size)
    return Matrix.products(cosines, weights.map { Float($0) }, inner: count)
  }
}
