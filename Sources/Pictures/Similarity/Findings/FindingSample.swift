/// A stored picture as an example from which a head of findings is learned.
public struct FindingExample: Sendable {
  public let embedding: Embedding
  public let patient: UInt64
  /// Whether the picture's case has each finding, or nil if that is unknown.
  public var findings: [Bool?]
  /// The circumstances that can go with a finding, such as the device. All examples of a head name
  /// the same ones, in the same order.
  public var setup: [String]

  public init(embedding: Embedding, patient: UInt64, findings: [Bool?], setup: [String] = []) {
    self.embedding = embedding
    self.patient = patient
    self.findings = findings
    self.setup = setup
  }

  /// Whether no pooled head learns from this patient, so that its site can validate such a head.
  public static func isHeldOut(_ patient: UInt64) -> Bool {
    patient / UInt64(FindingSample.folds) % 4 == 0
  }
}

/// The examples of one kind of picture, divided into strata: pictures with the same setup.
struct FindingSample {
  let examples: [FindingExample]
  /// The number of each example's value, for each part of the setup: [part][example].
  let parts: [[Int]]
  /// The stratum of each example.
  let strata: [Int]
  /// The weight of each example. Those of a patient add up to 1.
  let weights: [Double]

  static let folds = 5
  /// The fewest patients with which a device, a projection or a site counts by itself. Rarer ones
  /// count together, because nothing can be compared within them.
  private static let fewestOfValue = 10

  var findingCount: Int { examples.first?.findings.count ?? 0 }

  init(_ examples: [FindingExample]) {
    self.examples = examples
    let parts = (examples.first?.setup.indices ?? 0..<0).map { part in
      let patients = Dictionary(grouping: examples) { $0.setup[part] }
        .mapValues { Set($0.map(\.patient)).count }
      return Self.numbered(
        examples.map { example -> String? in
          patients[example.setup[part], default: 0] < Self.fewestOfValue ? nil : example.setup[part]
        })
    }
    self.parts = parts
    strata = Self.numbered(examples.indices.map { at in parts.map { $0[at] } })
    let pictures = Dictionary(examples.map { ($0.patient, 1.0) }, uniquingKeysWith: +)
    weights = examples.map { 1 / pictures[$0.patient, default: 1] }
  }

  private static func numbered<Value: Hashable>(_ values: [Value]) -> [Int] {
    var numbers: [Value: Int] = [:]
    return values.map { value in
      let number = numbers[value] ?? numbers.count
      numbers[value] = number
      return number
    }
  }

  func fold(of example: Int) -> Int { Int(examples[example].patient % UInt64(Self.folds)) }

  /// Returns what the head must predict for each example: its label, less the finding's share in
  /// its stratum. So the head gains nothing by recognising a device. An unknown label gives 0.
  func targets(of finding: Int) -> [Double] {
    var present = [Double](repeating: 0, count: (strata.max() ?? 0) + 1)
    var known = present
    for (at, example) in examples.enumerated() {
      guard let isPresent = example.findings[finding] else { continue }
      known[strata[at]] += weights[at]
      if isPresent { present[strata[at]] += weights[at] }
    }
    return zip(examples, strata).map { example, stratum in
      example.findings[finding].map { ($0 ? 1 : 0) - present[stratum] / known[stratum] } ?? 0
    }
  }

  /// Returns one example of each patient about whom a finding is known: the first one that has the
  /// finding, or else the first one that lacks it.
  func witnesses(of finding: Int) -> [Int] {
    var chosen: [UInt64: Int] = [:]
    for (at, example) in examples.enumerated() {
      guard let isPresent = example.findings[finding] else { continue }
      let earlier = chosen[example.patient].flatMap { examples[$0].findings[finding] }
      if earlier == nil || isPresent && earlier == false { chosen[example.patient] = at }
    }
    return chosen.values.sorted()
  }

  /// Returns the products of some examples' embeddings with rows of weights: [example][row].
  func scores(of chosen: [Int], by weights: [Float]) -> [Float] {
    stride(from: 0, to: chosen.count, by: 1024).flatMap { first in
      let rows = Embedding.units(of: chosen[first...].prefix(1024).map { examples[$0].embedding })
      return Matrix.products(rows, weights, inner: Embedding.count)
    }
  }
}
