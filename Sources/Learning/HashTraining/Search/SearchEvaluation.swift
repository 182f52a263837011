import Base
import Similarity

/// A measurement of how well the search finds similar cases. It runs the same ranking as the user's
/// daemon, but without a cluster. The pictures of all data sets in a ``SearchManifest`` form one
/// database.
package struct SearchEvaluation: Sendable {
  /// The names of the measurements of a search's quality. Most are means over the queries. Many are
  /// precisions: the search returns the ten patients most similar to a query, without the query's
  /// own patient, and the precision is the share of them that have the query's class.
  package enum Figure: String, CaseIterable, Sendable {
    case chance, robust, diagnoses, alarms, changed, cropped, mirrored, region
    case byCode = "by_code"
    case noLabels = "no_labels"
    case firstRight = "first_right"
    case truthAbsent = "truth_absent"
    case wrongAgreement = "nine_wrong"
    case nextTen = "next_ten"
    case afterMarks = "after_marks"
    case marked = "marked_findings"
    case markedGeometry = "place_and_size"
    case otherSet = "other_set"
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

  /// The measured quality of the search for the queries from one data set of a ``SearchManifest``.
  package struct SetResult: Sendable {
    package let name: String
    package let (pictures, queries): (Int, Int)
    package let head: Head?
    /// The value of each measurement of the search's quality that applies to this data set.
    package let figures: [Figure: Double]
  }

  /// The numbers of queries that an evaluation of the search runs for each data set: ordinary ones,
  /// those with changed copies of a picture, and adversarial ones.
  package struct Effort: Sendable {
    package var queries = 1000
    /// The number of queries of each data set that are repeated with changed, cropped and mirrored
    /// copies of their picture. It also limits the queries for a marked region. Each such query
    /// runs the encoder.
    package var copies = 120
    package var attacks = 0

    package init() {}
  }

  /// A callback that gets the title of a step and how much of it is done. If it throws, the
  /// evaluation ends.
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
    self.database = database
    setCount = manifest.sets.count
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

  /// Measures one query. Also returns the distance to the nearest embedding of another patient, and
  /// the same distance if the query's set is not stored.
  private func answer(_ number: Int) -> (figures: Figures, nearest: Float?, nearestAbsent: Float?) {
    let row = database.rows[number]
    let query = database.stored[number]
    func precision(_ result: Search.Result) -> Double {
      database.precision(result.matches, for: number)
    }
    let plain = database.search(query, .withoutLabels, besides: row.patient)
    let first = database.search(query, .withLabels, 1, oneFor: .patient).matches.first
    var figures: Figures = [
      .chance: database.chance(of: number), .byCode: database.precisionByCode(for: number),
      .robust: precision(database.search(query, .robust, besides: row.patient)),
      .selfFirst: first.map { isCopy($0, of: number) } == true ? 1 : 0,
      .otherSet: Double(plain.matches.count { database.rows[Int($0.frame)].set != row.set })
        / Double(max(1, plain.matches.count)),
    ]
    let twenty = database.search(
      query, .withoutLabels, 20, oneFor: .patient, in: database.scope(besides: row.patient))
    figures[.nextTen] = database.precision(Array(twenty.matches.dropFirst(10)), for: number)
    figures[.afterMarks] = database.precision(
      database.search(for: number, marking: plain), for: number)
    guard query.embedding != nil else { return (figures, nil, nil) }
    figures[.noLabels] = precision(plain)
    figures[.alarms] = plain.mayBeManipulated ? 1 : 0
    figures[.nothingAlike] = plain.hasNothingAlike ? 1 : 0
    if database.heads[row.set] != nil { figures.merge(differential(for: number)) { $1 } }
    guard setCount > 1 else { return (figures, plain.nearestEmbedding, nil) }
    let absent = database.search(
      query, .withoutLabels, 1, oneFor: .patient, in: database.scope { $0.set != row.set },
      isGuarded: false)
    figures[.unknownNoticed] = absent.hasNothingAlike ? 1 : 0
    return (figures, plain.nearestEmbedding, absent.nearestEmbedding)
  }

  /// Measures the results grouped by diagnosis, with only the labelled pictures as the archive.
  private func differential(for number: Int) -> Figures {
    let row = database.rows[number]
    let labelled = database.scope(besides: row.patient, where: \.isLabelled)
    let labels = database.search(
      database.stored[number], .withLabels, 10, oneFor: .patient, in: labelled
    )
    .matches.map { database.rows[Int($0.frame)].label }
    let groups = Dictionary(grouping: labels) { $0 }
    return [
      .firstRight: labels.first == row.label ? 1 : 0,
      .truthAbsent: groups[row.label] == nil ? 1 : 0,
      .wrongAgreement: groups.contains { $0 != row.label && $1.count >= 9 } ? 1 : 0,
      .diagnoses: Double(groups.count),
    ]
  }

  private func isCopy(_ match: Match, of number: Int) -> Bool {
    database.stored[Int(match.frame)].digest == database.stored[number].digest
  }

  /// Measures whether changed, cropped and mirrored copies find their original among the first ten
  /// pictures.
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

  /// A search by the query's box: among unmarked pictures, and among the boxes of other patients.
  private func region(of number: Int) throws -> Figures {
    let row = database.rows[number]
    let query = database.stored[number]
    guard let box = row.box, box.fits(query.size), let picture = try QueryPicture(path: row.path)
    else { return [:] }
    let region = RegionQuery(box, of: query.size, in: try database.networks.encode(picture))
    let whole = database.search(query, .withoutLabels, besides: row.patient)
    func precision(_ matches: [Match]) -> Double {
      database.precision(ResultUnit.patient.first(10, of: matches + whole.matches), for: number)
    }
    func candidates(where admits: ((SearchManifest.Row) -> Bool)?) -> [Match] {
      database.search(
        query, .withoutLabels, RegionQuery.candidates, oneFor: .picture,
        in: database.scope(besides: row.patient, where: admits), isGuarded: false
      ).matches
    }
    let marked = candidates { $0.box != nil }.filter { !$0.isOfAnotherKind }
    func findings(withLooks: Bool) -> [Match] {
      let distances = marked.map { match in
        let other = database.stored[Int(match.frame)]
        return region.distance(
          to: database.rows[Int(match.frame)].box ?? box, of: other.size,
          in: withLooks ? other.cells : nil)
      }
      return zip(distances, marked).filter { $0.0 < RegionQuery.unrelatedFrom }.sorted(by: <).map(
        \.1)
    }
    let hasLooks = whole.usesEmbeddings && region.hasPatches
    let parts = candidates(where: nil).filter { !$0.isOfAnotherKind }.compactMap { match in
      database.stored[Int(match.frame)].cells.map { (match, $0) }
    }
    return [
      .region: precision(hasLooks ? region.sorted(parts) : []), .regionWithoutBox: precision([]),
      .marked: precision(findings(withLooks: hasLooks)),
      .markedGeometry: precision(findings(withLooks: false)),
    ]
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
