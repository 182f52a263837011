import Similarity

/// How well a search finds similar cases. It is measured with the code of the user's daemon, but
/// without a cluster. All sets of the manifest form one database.
package struct SearchEvaluation: Sendable {
  /// Each is a mean over queries. Precisions are the share of the query's class among the ten
  /// nearest other patients.
  package enum Figure: String, CaseIterable, Sendable {
    case chance, robust, labels, alarms, changed, cropped, mirrored, region
    case byCode = "by_code"
    case noLabels = "no_labels"
    case otherSet = "other_set"
    case alarmsWithLabels = "alarms_with_labels"
    case nothingAlike = "nothing_alike"
    case unknownNoticed = "unknown_noticed"
    case unknownAUROC = "unknown_auroc"
    case selfFirst = "self_first"
    case regionWithoutBox = "region_without_box"
    case attackClean = "attack_clean"
    case attackRobustClean = "attack_robust_clean"
    case attackRobust = "attack_robust"
    case attackUnguarded = "attack_unguarded"
    case attackGuarded = "attack_guarded"
    case attackWithoutLabels = "attack_no_labels"
    case attackAlarms = "attack_alarms"
  }

  package struct SetResult: Sendable {
    package let name: String
    package let (pictures, queries): (Int, Int)
    package let head: Head?
    /// Without those that do not apply.
    package let figures: [Figure: Double]
  }

  /// Queries for each set.
  package struct Effort: Sendable {
    package var queries = 1000
    /// For copies and for regions. Each runs the encoder.
    package var copies = 120
    package var attacks = 0

    package init() {}
  }

  /// Called with a title, and how much of it is done. An error ends the evaluation.
  package typealias Progress = @Sendable (_ title: String, _ done: Int, _ total: Int) throws -> Void
  private typealias Figures = [Figure: Double]

  package private(set) var sets: [SetResult] = []
  private let database: SearchDatabase
  private let setCount: Int

  package init(
    _ manifest: SearchManifest, _ networks: SearchNetworks, _ effort: Effort, progress: Progress
  ) throws {
    let database = try SearchDatabase(manifest, networks) {
      try progress("describing the pictures", $0, $1)
    }
    (self.database, setCount) = (database, manifest.sets.count)
    for (set, name) in manifest.sets.enumerated() {
      let all = database.rows.indices.filter {
        database.rows[$0].set == set && database.rows[$0].isQuery
      }
      let queries = Array(all.prefix(effort.queries))
      func each<Value: Sendable>(
        _ title: String, _ numbers: some Sequence<Int>, _ body: @Sendable (Int) throws -> Value
      )
        throws -> [Value]
      {
        let numbers = Array(numbers)
        return try concurrently(numbers.count) {
          try progress("\(name): \(title)", $0, numbers.count)
          return try body(numbers[$0])
        }
      }
      let answers = try each("queries", queries) { [self] in answer($0) }
      var parts = answers.map(\.figures)
      parts += try each("copies", queries.prefix(effort.copies)) { [self] in try copies(of: $0) }
      parts += try each(
        "regions", all.filter { database.rows[$0].box != nil }.prefix(effort.copies)
      ) { [self] in try region(of: $0) }
      if effort.attacks > 0, let attack = try SearchAttack(on: database) {
        parts += try each("attacks", queries.prefix(effort.attacks)) { try attack.figures(for: $0) }
      }
      var figures = Dictionary(grouping: parts.joined(), by: \.key).mapValues {
        $0.reduce(0) { $0 + $1.value } / Double($0.count)
      }
      figures[.unknownAUROC] = Self.auroc(
        stored: answers.compactMap(\.nearest), absent: answers.compactMap(\.nearestAbsent))
      sets.append(
        SetResult(
          name: name, pictures: database.rows.count { $0.set == set }, queries: queries.count,
          head: database.heads[set], figures: figures))
    }
  }

  /// - Returns: also the nearest embedding of another patient, and the same if its set is not
  ///   stored.
  private func answer(_ number: Int) -> (figures: Figures, nearest: Float?, nearestAbsent: Float?) {
    let (row, query) = (database.rows[number], database.stored[number])
    func precision(_ result: Search.Result) -> Double {
      database.precision(result.matches, for: number)
    }
    let plain = database.search(query, .withoutLabels, besides: row.patient)
    let first = database.search(query, .withLabels, 1, oneFor: .patient).matches.first
    var figures: Figures = [
      .chance: database.chance(of: number), .byCode: database.precisionByCode(for: number),
      .robust: precision(database.search(query, .robust, besides: row.patient)),
      .selfFirst: first.map { isCopy($0, of: number) } == true ? 1 : 0,
      .otherSet: Double(plain.matches.count { $0.series != row.set })
        / Double(max(1, plain.matches.count)),
    ]
    guard query.embedding != nil else { return (figures, nil, nil) }
    (figures[.noLabels], figures[.alarms]) = (precision(plain), plain.mayBeManipulated ? 1 : 0)
    figures[.nothingAlike] = plain.hasNothingAlike ? 1 : 0
    if database.heads[row.set] != nil {
      let labelled =
        database.head(for: query) == nil
        ? plain : database.search(query, .withLabels, besides: row.patient)
      (figures[.labels], figures[.alarmsWithLabels]) = (
        precision(labelled), labelled.mayBeManipulated ? 1 : 0
      )
    }
    guard setCount > 1 else { return (figures, plain.nearestEmbedding, nil) }
    var others = SeriesSet()
    for set in 0..<setCount where set != row.set { others.insert(UInt32(set)) }
    let absent = database.search(
      query, .withoutLabels, 1, oneFor: .patient, in: SearchScope(series: others), isGuarded: false)
    figures[.unknownNoticed] = absent.hasNothingAlike ? 1 : 0
    return (figures, plain.nearestEmbedding, absent.nearestEmbedding)
  }

  private func isCopy(_ match: Match, of number: Int) -> Bool {
    database.stored[Int(match.frame)].digest == database.stored[number].digest
  }

  /// Whether the original is among the first ten pictures.
  private func copies(of number: Int) throws -> Figures {
    guard let picture = try QueryPicture(path: database.rows[number].path) else { return [:] }
    let copies: [Figure: QueryPicture] = [
      .changed: try picture.changed(), .cropped: picture.cropped, .mirrored: picture.mirrored,
    ]
    return try copies.mapValues { copy in
      let found = database.search(
        try database.networks.describe(copy, caches: true), .withLabels, 10, oneFor: .picture)
      return found.matches.contains { isCopy($0, of: number) } ? 1 : 0
    }
  }

  /// The share of results that have a finding too. No labels are used.
  private func region(of number: Int) throws -> Figures {
    let (row, query) = (database.rows[number], database.stored[number])
    guard let box = row.box, let picture = try QueryPicture(path: row.path),
      case let size = (picture.measured.width, picture.measured.height), box.fits(size),
      let encoded = database.networks.encode(picture)
    else { return [:] }
    func share(_ matches: [Match]) -> Double {
      Double(matches.count { database.rows[Int($0.frame)].box != nil })
        / Double(max(1, matches.count))
    }
    let whole = database.search(query, .withoutLabels, besides: row.patient)
    var scope = SearchScope()
    scope.omittedPatient = row.patient
    let candidates = database.search(
      query, .withoutLabels, RegionQuery.candidates, oneFor: .picture, in: scope, isGuarded: false)
    let sorted = RegionQuery(box, of: size, in: encoded).sorted(
      candidates.matches.compactMap { match in
        database.stored[Int(match.frame)].cells.map { (match, $0) }
      })
    let found =
      whole.usesEmbeddings
      ? ResultUnit.patient.first(10, of: sorted + whole.matches) : whole.matches
    return [.region: share(found), .regionWithoutBox: share(whole.matches)]
  }

  /// The probability that a query whose kind is absent has the larger distance.
  private static func auroc(stored: [Float], absent: [Float]) -> Double? {
    guard !stored.isEmpty, !absent.isEmpty else { return nil }
    let wins = absent.reduce(0) { sum, far in
      sum + 2 * stored.count { $0 < far } + stored.count { $0 == far }
    }
    return Double(wins) / Double(2 * stored.count * absent.count)
  }
}
