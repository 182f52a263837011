import Base
import DeepHash
import Dispatch
import Imaging
import Similarity

/// How well a search finds similar cases. It is measured on a folder of pictures, without a
/// cluster.
///
/// The database contains all pictures; the queries are the test pictures. Pictures of one group
/// count as pictures of one patient.
public struct SearchEvaluation: Sendable {
  /// The results for one kind of picture. Each query has the pictures of the ten nearest other
  /// patients as results.
  public struct Kind: Sendable {
    public var name: String
    public var queries: Int
    /// Fraction of results with the class of the query: in the normal ranking, in the ranking by
    /// hash codes, and for randomly drawn patients.
    public var sameClass: Double
    public var sameClassByCode: Double
    public var sameClassByChance: Double
    /// Fraction of results of another kind.
    public var otherKind: Double
  }

  public private(set) var pictures = 0
  public private(set) var queries = 0
  /// Fraction of queries whose first result is the query itself or an exact copy.
  public private(set) var selfFirst = 0.0
  /// Fraction of modified copies that find the original among the first ten pictures.
  public private(set) var changedInTopTen = 0.0
  /// Fraction of pictures of another kind among the ten nearest.
  public private(set) var otherKindShare = 0.0
  public private(set) var kinds: [Kind] = []
  /// Median distance between random pairs of pictures.
  public private(set) var medianDistance = 0
  /// 95th percentile of the distance between modified copies and their originals.
  public private(set) var changedDistance = 0

  /// A picture in the database.
  struct Stored: Sendable {
    var code: HashCode
    var descriptor: Descriptor
    /// Digest of the canvas. Exact copies have the same.
    var digest: [UInt8]
  }

  /// The results of one query.
  private struct Answer: Sendable {
    var isFirst = false
    var isChangedFound = false
    var changedDistance = 0
    var otherKind = 0.0
    var sameClass = 0.0
    var sameClassByCode = 0.0
  }

  private static let resultCount = 10

  /// - Parameters:
  ///   - folder: must use the classes of `codeSpace`.
  ///   - isCancelled: called for each picture. If it returns true, the initializer throws a
  ///     `CancellationError`.
  public init(
    _ folder: PictureFolder, codeSpace: CodeSpace, model: HashModel,
    progress: @escaping @Sendable (Double) -> Void = { _ in },
    isCancelled: @escaping @Sendable () -> Bool = { false }
  ) throws {
    let database = try Database(folder, codeSpace: codeSpace) { picture in
      if isCancelled() { throw CancellationError() }
      let description = model.description(of: picture)
      let digest = sha256(ModelInput.canvas(picture).samples.map { UInt8($0) })
      return Stored(code: description.code, descriptor: description.descriptor, digest: digest)
    }
    pictures = folder.pictures.count
    let tests = folder.testImages
    queries = tests.count
    let answers = try Self.concurrently(tests.count) { number in
      if isCancelled() { throw CancellationError() }
      if number % 64 == 0 { progress(Double(number) / Double(tests.count)) }
      return try Self.answer(tests[number], folder, database, model)
    }
    let count = Double(max(answers.count, 1))
    selfFirst = Double(answers.count { $0.isFirst }) / count
    changedInTopTen = Double(answers.count { $0.isChangedFound }) / count
    otherKindShare = answers.reduce(0) { $0 + $1.otherKind } / count
    let changed = answers.map(\.changedDistance).sorted()
    changedDistance = changed.isEmpty ? 0 : changed[changed.count * 95 / 100]
    medianDistance = database.medianDistance()
    for (number, name) in database.kindNames.enumerated() {
      let own = tests.indices.filter { database.kinds[tests[$0]] == number }
      if own.isEmpty { continue }
      func mean(_ value: (Int) -> Double) -> Double {
        own.reduce(0) { $0 + value($1) } / Double(own.count)
      }
      kinds.append(
        Kind(
          name: name, queries: own.count, sameClass: mean { answers[$0].sameClass },
          sameClassByCode: mean { answers[$0].sameClassByCode },
          sameClassByChance: mean { database.chance(of: tests[$0]) },
          otherKind: mean { answers[$0].otherKind }))
    }
  }

  private static func answer(
    _ number: Int, _ folder: PictureFolder, _ database: Database, _ model: HashModel
  ) throws -> Answer {
    let picture = try folder.picture(number)
    let (description, query) = model.query(for: picture)
    var answer = Answer()
    let nearest = database.pictures.nearest(resultCount + 1, oneFor: .picture, to: query)
    func isSame(_ match: DescriptorSet.Match) -> Bool {
      database.stored[Int(match.frame)].digest == database.stored[number].digest
    }
    answer.isFirst = nearest.first.map(isSame) ?? false
    let others = nearest.filter { Int($0.frame) != number }.prefix(resultCount)
    answer.otherKind =
      Double(others.count { database.kinds[Int($0.frame)] != database.kinds[number] })
      / Double(max(others.count, 1))
    let patients = database.pictures.nearest(resultCount + 1, oneFor: .patient, to: query).filter {
      $0.patient != database.patients[number]
    }.prefix(resultCount).map { Int($0.frame) }
    answer.sameClass = database.share(of: patients, like: number)
    answer.sameClassByCode = database.share(
      of: database.nearestByCode(description.code, besides: number, resultCount), like: number)
    let copy = try ImageDecoder.decode(
      JpegEncoder.encode(changed(picture), quality: 60)
    ).image
    let (_, changedQuery) = model.query(for: copy)
    let found = database.pictures.nearest(resultCount, oneFor: .picture, to: changedQuery)
    answer.isChangedFound = found.contains(where: isSame)
    answer.changedDistance = changedQuery.distance(to: database.stored[number].descriptor)
    return answer
  }

  /// A modified copy: rotated by 3 degrees, cropped by 5 %, with 15 % more contrast and brightness,
  /// at 90 % of the size.
  static func changed(_ picture: GrayImage) -> GrayImage {
    let canvas = ModelInput.canvas(picture).fractions
    let turned = Thumbnail.changed(canvas, by: QueryView(degrees: 3, scale: 1 / 0.95))
    let mean = turned.reduce(0, +) / Float(turned.count)
    let side = Thumbnail.canvasSide
    let samples = turned.map { value in
      UInt16((min(max(1.15 * value + (value > 0.02 ? 0.15 * mean : 0), 0), 1) * 255).rounded())
    }
    return ModelInput.canvas(
      GrayImage(width: side, height: side, bitsPerSample: 8, samples: samples), side: side * 9 / 10)
  }

  /// Runs `body` for each number on all cores and returns the results in order. Throws the first
  /// error.
  static func concurrently<Result: Sendable, Failure: Error>(
    _ count: Int, _ body: @Sendable (Int) throws(Failure) -> Result
  ) throws(Failure) -> [Result] {
    let state = Locked<(results: [Int: Result], error: Failure?)>(([:], nil))
    DispatchQueue.concurrentPerform(iterations: count) { number in
      if state.withLock({ $0.error != nil }) { return }
      do throws(Failure) {
        let result = try body(number)
        state.withLock { $0.results[number] = result }
      } catch {
        state.withLock { $0.error = $0.error ?? error }
      }
    }
    let (results, error) = state.withLock { $0 }
    if let error { throw error }
    return (0..<count).compactMap { results[$0] }
  }
}

/// All pictures of a folder, in the form in which a user's daemon stores them. The frame of an
/// entry is the index of the picture.
private struct Database: Sendable {
  var stored: [SearchEvaluation.Stored]
  var pictures = DescriptorSet()
  var patients: [UInt64] = []
  /// The kind of each picture, as an index into `kindNames`.
  let kinds: [Int]
  let kindNames: [String]
  let labels: [Int]
  /// Image identifiers are random. Results with equal distance are returned in this order.
  private let order: [Int]

  init(
    _ folder: PictureFolder, codeSpace: CodeSpace,
    _ describe: @escaping @Sendable (GrayImage) throws -> SearchEvaluation.Stored
  ) throws {
    stored = try SearchEvaluation.concurrently(folder.pictures.count) { number in
      try describe(folder.picture(number))
    }
    labels = folder.pictures.map(\.label)
    let kindOfClass = folder.codewords.map { codeSpace.classes[$0].kind }
    let names = Set(kindOfClass).sorted()
    kinds = labels.map { names.firstIndex(of: kindOfClass[$0]) ?? 0 }
    kindNames = names
    var random = SplitMix64(seed: 1)
    order = folder.pictures.indices.shuffled(using: &random)
    var groups: [String: UInt64] = [:]
    var table = DescriptorTable()
    for (number, picture) in folder.pictures.enumerated() {
      // A picture without a group counts as a patient of its own.
      let name = picture.group.isEmpty ? picture.path : picture.group
      let patient = groups[name] ?? UInt64(groups.count)
      groups[name] = patient
      patients.append(patient)
      var id = [UInt8](repeating: 0, count: 8)
      id.append(bigEndian: UInt64(number))
      guard let image = ImageID(id) else { continue }
      table.insert(
        .init(
          image: image, frame: UInt32(number), descriptor: stored[number].descriptor,
          patient: patient))
    }
    pictures = table.pictures
  }

  /// Fraction of pictures with the same class as another picture.
  func share(of numbers: [Int], like number: Int) -> Double {
    Double(numbers.count { labels[$0] == labels[number] }) / Double(max(numbers.count, 1))
  }

  /// Ranks as the masters do: by Hamming distance, then by identifier, one picture per patient.
  func nearestByCode(_ code: HashCode, besides number: Int, _ limit: Int) -> [Int] {
    var found: [Int] = []
    var seen: Set<UInt64> = [patients[number]]
    for distance in 0...code.length where found.count < limit {
      for candidate in order where code.hammingDistance(to: stored[candidate].code) == distance {
        guard seen.insert(patients[candidate]).inserted else { continue }
        found.append(candidate)
        if found.count == limit { break }
      }
    }
    return found
  }

  /// The probability that another patient's picture of the same kind has the same class.
  func chance(of number: Int) -> Double {
    var (same, all) = (0, 0)
    for other in kinds.indices
    where kinds[other] == kinds[number] && patients[other] != patients[number] {
      all += 1
      if labels[other] == labels[number] { same += 1 }
    }
    return Double(same) / Double(max(all, 1))
  }

  func medianDistance() -> Int {
    var random = SplitMix64(seed: 2)
    let distances = (0..<20_000).map { _ in
      stored[Int.random(in: stored.indices, using: &random)].descriptor.distance(
        to: stored[Int.random(in: stored.indices, using: &random)].descriptor)
    }
    return distances.sorted()[distances.count / 2]
  }
}
