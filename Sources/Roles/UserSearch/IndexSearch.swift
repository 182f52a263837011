import Base
import Cases
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity
import SiteMessages
import UserCore

/// Ranks the pictures of an index for one query (docs/design/search.md).
struct IndexSearch: CandidateSearch {
  typealias Candidate = Ranking.Candidate

  let query: Query
  let header: QueryImagesHeader
  let condition: Condition
  let view: CatalogueView
  private let aids: SearchAids
  private var head: Head?
  private var findings: (any ResultGroups)?
  /// Whether a head that could group the results is being learned.
  private var awaitsGroups = false
  /// A picture of the stored query, whose patient or series is no result.
  private var own: DescriptorSet.Entry?

  /// The number of candidates beyond the requested results.
  private static let spares = 32

  private var resources: UserResources { view.access.resources }
  private var count: Int { Int(header.count) + Self.spares + header.exampleCount }

  var encoded: Search.Encoded? {
    guard let embedding = query.analysed.embedding else { return nil }
    var encoded = resources.models.encoders.encoded(
      embedding, by: query.analysed.slot,
      weighting: head?.ranksByDescriptors == true ? .descriptors : nil)
    encoded.others = query.analysed.others
    return encoded
  }

  init(
    _ query: Query, _ header: QueryImagesHeader, _ condition: Condition, _ view: CatalogueView,
    _ snapshot: VisibleSnapshot, _ aids: SearchAids
  ) async throws {
    self.aids = aids
    self.query = query
    self.header = header
    self.view = view
    self.condition = try await view.narrowed(condition, to: header.filter?.ids ?? [])
    try await chooseHead(in: snapshot)
    if let stored = query.stored { own = try await view.index.pictures(of: stored.object).first }
  }

  /// Adds the candidates to a ranking, and notes in its summary how they were ranked.
  func completed(_ started: Ranking) async throws -> Ranking {
    var ranking = started
    let examples = try await QueryExamples(
      header, view, embeddedBy: encoded == nil ? nil : query.analysed.slot)
    let search = try await search(
      count, of: header.unit, condition, encoded, examples: examples.pictures)
    let result = try await compute { search.nearest(count, oneFor: header.unit, encoded: encoded) }
    let trusted = result.usesEmbeddings ? encoded : nil
    var refined: [Match] = []
    if !examples.pictures.isEmpty {
      refined = try await compute {
        search.refined(by: examples.pictures, units: count, of: header.unit, encoded: trusted)
      }
    }
    var first: [Candidate] = []
    if let region = query.analysed.region {
      first = try await RegionRanking(
        parent: self, region: region, encoded: trusted, refined: refined
      )
      .candidates(count, in: search)
    } else if refined.isEmpty {
      first = try await ownSeries(before: result.matches.first)
    }
    let nearest = try await candidates(header.unit.first(count, of: refined + result.matches))
    // `CaseChoice` recognises the query's patient by a copy, so no other picture may replace that.
    ranking.copies = header.otherPatients ? result.matches.filter(\.isCopy) : []
    let copies = try await candidates(ranking.copies)
    var seen = examples.units
    ranking.candidates = (copies + first + nearest).filter {
      seen.insert($0.match.map(header.unit.name) ?? 0).inserted
    }
    if let trusted {
      ranking.summary.encoder = resources.models.encoders.all[Int(query.analysed.slot)].name
      ranking.head = head
      ranking.groups = try await groups(trusted)
      var findings = findings
      try await findings?.fill(self, trusted, result, nearest: ranking.candidates)
      ranking.findings = findings
    }
    let lacksEmbedding = encoded == nil && !header.robust
    let remarks: [(Bool, PictureRemark)] = [
      (header.region != nil && first.isEmpty, .regionIgnored),
      (result.mayBeManipulated, .mayBeManipulated), (result.hasNothingAlike, .nothingAlike),
      (lacksEmbedding, resources.models.encoder == nil ? .noEncoder : .encoderFailed),
      (examples.pictures.count < header.exampleCount, .exampleIgnored),
      (awaitsGroups && trusted != nil && head == nil && findings == nil, .groupsPending),
    ]
    ranking.summary.remarks += remarks.filter(\.0).map(\.1)
    return ranking
  }

  /// Returns the best picture of each of the nearest units that meet a narrower condition, without
  /// the guard against manipulated queries.
  func nearest(
    _ count: Int, of unit: ResultUnit, meeting condition: Condition, _ encoded: Search.Encoded?
  )
    async throws -> [Match]
  {
    guard try await !view.index.series(meeting: condition, limit: 1).isEmpty else { return [] }
    let search = try await search(count, of: unit, condition, encoded)
    return try await compute {
      search.nearest(count, oneFor: unit, encoded: encoded, isGuarded: false).matches
    }
  }

  /// Returns the best picture of each of the nearest units among some series, without the guard.
  func nearest(_ count: Int, among series: SeriesSet, _ encoded: Search.Encoded) async throws
    -> [Match]
  {
    let search = try await search(count, of: header.unit, condition, encoded, among: series)
    return try await compute {
      search.nearest(count, oneFor: header.unit, encoded: encoded, isGuarded: false).matches
    }
  }

  func candidates(_ matches: [Match]) async throws -> [Candidate] {
    zip(matches, try await view.index.objects(matches.map(\.object))).compactMap {
      Candidate($0, in: $1)
    }
  }

  private func search(
    _ count: Int, of unit: ResultUnit, _ condition: Condition, _ encoded: Search.Encoded?,
    examples: [Feedback.Example] = [], among series: SeriesSet? = nil
  ) async throws
    -> Search
  {
    var pictures = try await view.index.unadmittedPictures(meeting: condition)
    if let series { pictures.scope.narrow(to: series) }
    if header.unit == .series {
      pictures.scope.omittedSeries = own?.place.series
    } else {
      pictures.scope.omittedPatient = own?.patient
    }
    return try await pictures.search(
      for: query.analysed.views, encoded, count: count, of: unit,
      examples: examples)
  }

  private func groups(_ encoded: Search.Encoded) async throws -> [Differential<Candidate>.Group] {
    guard let head, !head.ranksByDescriptors else { return [] }
    var groups: [Differential<Candidate>.Group] = []
    for value in head.plausibleValues(for: encoded.embedding).prefix(
      Differential<Candidate>.maximumGroups)
    {
      let labelled = condition.narrowed(to: Label(key: head.key, value: value))
      let cases = try await candidates(nearest(count, of: header.unit, meeting: labelled, encoded))
      // The nearest slice of a series may have a value of its own.
      let agreeing = cases.filter {
        let own = $0.file.entry.metadata?.labels.values(of: head.key) ?? []
        return own.isEmpty || own.contains { $0.lowercased() == value.lowercased() }
      }
      groups.append((value, agreeing))
    }
    return groups
  }

  /// Returns the nearest key slice of the query's own series, unless that series is first anyway.
  /// The query may be no key slice, and then another series could be nearer.
  private func ownSeries(before first: Match?) async throws -> [Candidate] {
    guard query.stored == nil, let uid = query.metadata.dicom?.seriesUid, !uid.isEmpty,
      case let own = condition.narrowed(toSeries: uid, at: resources.site),
      let series = try await view.index.series(meeting: own, limit: 1).first,
      series.number != first?.series
    else { return [] }
    return try await candidates(nearest(1, of: .picture, meeting: own, encoded))
  }

  /// Chooses what groups the results. Unless the request names a head, that of the diagnosis comes
  /// first, then the findings of reports, and then the head of another label.
  private mutating func chooseHead(in snapshot: VisibleSnapshot) async throws {
    do {
      head = try await headOfLabels(in: snapshot)
      guard header.head.isEmpty, head?.key != Label.diagnosis else { return }
      findings = await findings(in: snapshot)
      if findings != nil { head = nil }
    } catch let error as RPCError
      where error.reason == .noSuchHead && header.head == FindingDefinition.head
    {
      findings = await findings(in: snapshot)
      if findings != nil { return }
      throw RPCError(
        .noSuchHead,
        awaitsGroups
          ? "the findings are being learned; repeat the search soon"
          : "no finding is offered for this picture and this number of results; see 'sfmedir "
            + "findings'")
    }
  }

  private mutating func findings(in snapshot: VisibleSnapshot) async -> (any ResultGroups)? {
    // The numbers of series mean nothing in an index that stands in for the real one.
    guard header.allowsGroups, header.count > 1, query.allowsFindings, snapshot.isComplete,
      view.index.mark.isOf(snapshot.index), let embedding = query.analysed.embedding,
      let grouper = aids.grouper
    else { return nil }
    let (groups, arePending) = await grouper.groups(
      for: PictureKind(query.metadata.dicom), embedding, slot: query.analysed.slot, in: view)
    if arePending { awaitsGroups = true }
    return groups
  }

  /// Returns the head that the request names, or else the one that suits the query. A search with a
  /// box or examples gets none, because they say better what the reader wants.
  private mutating func headOfLabels(in snapshot: VisibleSnapshot) async throws -> Head? {
    let embedding = query.analysed.embedding
    guard header.allowsGroups, embedding != nil || !header.head.isEmpty else { return nil }
    let (heads, statuses) = await aids.heads[view.access].heads(
      of: snapshot, resources.models, slot: query.analysed.slot)
    if header.head.isEmpty, let embedding {
      awaitsGroups = statuses.contains { $0.obstacle == HeadStatus.beingFitted }
      return try await compute {
        Head.choose(among: heads, for: embedding, preferring: Label.diagnosis)
      }
    }
    if let named = heads.first(where: { $0.key == header.head && $0.isUsable }) { return named }
    let obstacle =
      statuses.first { $0.key == header.head }?.obstacle ?? "nothing was learned from this label"
    throw RPCError(
      .noSuchHead, "there is no head for '\(header.head.shortened(toBytes: 64))': \(obstacle)")
  }
}

extension QueryImagesHeader {
  var exampleCount: Int { like.count + unlike.count }
  var allowsGroups: Bool { !withoutHead && !robust && region == nil && exampleCount == 0 }
}
