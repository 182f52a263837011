import Base
import Catalogue
import ImageEncoder
import ImagePipeline
import Messages
import PictureReading
import RPC
import Similarity
import SiteMessages
import UserCore

/// A query's picture as each encoder takes it. Only the encoders of its nearest cases run, and
/// those are not known before the index has been asked.
struct EncoderInputs: Sendable {
  /// The embedding that a stored key slice has already, with the slot of its encoder.
  typealias Known = (slot: UInt8, embedding: Embedding)

  /// The decoded picture for each kind of input.
  var pictures: [EncoderInput: Reading.Picture] = [:]
  var known: Known?
  /// The slots of the encoders whose pictures the search can meet.
  var slots: [UInt8] = []
  /// The query's box, if it has one.
  var area: RegionQuery.Area?
}

extension UserResources {
  /// Returns the query with the embeddings of the encoders in these slots. The first one compares
  /// boxes and examples, and chooses the head. An encoder that fails is left out.
  func embed(_ query: AnalysedQuery, by slots: [UInt8], for caller: Identity?) async throws
    -> AnalysedQuery
  {
    let inputs = query.inputs
    var embedded = query
    var embeddings: [EncoderInputs.Known] = []
    for slot in slots.filter(inputs.slots.contains) {
      if let known = inputs.known, known.slot == slot {
        embeddings.append(known)
        continue
      }
      let encoder = models.encoders.all[Int(slot)]
      guard let picture = inputs.pictures[encoder.input],
        let whole = try await encoder.encode(query: picture.encoderInput, by: readers, for: caller)
      else { continue }
      embeddings.append((slot, whole.embedding))
      guard let area = inputs.area, embeddings.count == 1 else { continue }
      var shown: EncodedPicture? = whole
      if let input = picture.shownInput, whole.hasPatches {
        // The box lies on the picture that the person has seen, which may be turned or a mosaic.
        shown = try await encoder.encode(query: input, by: readers, for: caller)
      }
      embedded.region = try await compute { [shown] in
        RegionQuery(area, of: picture.size, in: shown?.showing(encoder.input, of: picture.size))
      }
    }
    embedded.embedding = embeddings.first?.embedding
    embedded.slot = embeddings.first?.slot ?? 0
    embedded.others = embeddings.dropFirst().map {
      models.encoders.encoded($0.embedding, by: $0.slot)
    }
    return embedded
  }
}

/// Chooses the encoders for a query, and runs its search (docs/design/search.md#several-encoders).
struct EncoderChoice {
  let query: Query
  let header: QueryImagesHeader
  let condition: Condition
  let view: CatalogueView
  let snapshot: VisibleSnapshot
  let aids: SearchAids

  /// The number of nearest cases, beyond the requested ones, whose encoders embed the query.
  private static let spareCases = 8

  /// Adds the candidates to a ranking.
  func completed(_ started: Ranking) async throws -> Ranking {
    let slots = try await slots()
    var ranking = try await joinedRanking(started, by: slots)
    let encoders = view.access.resources.models.encoders.all
    let cutsEdges = slots.contains { encoders[Int($0)].input.cutsEdges }
    if cutsEdges, !ranking.summary.encoder.isEmpty { ranking.summary.notCompared?.edges = true }
    return ranking
  }

  private func joinedRanking(_ started: Ranking, by slots: [UInt8]) async throws -> Ranking {
    guard slots.count > 1, header.region != nil || header.exampleCount > 0 else {
      return try await ranking(started, by: slots, condition)
    }
    // A box and examples are compared with one encoder's pictures at a time.
    var rankings: [Ranking] = []
    for slot in slots {
      var own = condition
      own.encoders =
        slot == slots[0] ? ~SearchScope.mask(of: slots[1...]) : SearchScope.mask(of: [slot])
      rankings.append(try await ranking(started, by: [slot], own))
    }
    return merged(rankings)
  }

  private func ranking(_ started: Ranking, by slots: [UInt8], _ condition: Condition) async throws
    -> Ranking
  {
    var query = query
    query.analysed = try await view.access.resources.embed(
      query.analysed, by: slots, for: view.access.context.caller)
    var ranking = try await IndexSearch(query, header, condition, view, snapshot, aids).completed(
      started)
    if query.analysed.embedding != nil, 1 + query.analysed.others.count < slots.count {
      ranking.summary.remarks.append(.encoderFailed)
    }
    return ranking
  }

  /// Returns the slots of the encoders of the nearest cases, the one with most of them first.
  private func slots() async throws -> [UInt8] {
    let possible = query.analysed.inputs.slots
    guard possible.count > 1 else { return possible }
    let count = Int(header.count) + Self.spareCases + header.exampleCount
    let narrowed = try await view.narrowed(condition, to: header.filter?.ids ?? [])
    let search = try await view.index.unadmittedPictures(meeting: narrowed)
      .search(for: query.analysed.views, nil, count: count, of: header.unit)
    let found = try await compute { search.encodersOfNearest(count, oneFor: header.unit) }
      .filter(possible.contains)
    let own = view.access.resources.models.encoders.slot(
      ofModality: query.metadata.dicom?.modality ?? "")
    return found.isEmpty ? [possible.contains(own) ? own : 0] : found
  }

  /// Merges rankings as `Search` does: the k-th candidate of each counts as near as its k-th
  /// nearest descriptor. Findings that people have marked stay first.
  private func merged(_ rankings: [Ranking]) -> Ranking {
    let placed = rankings.flatMap { ranking in
      let distances = ranking.candidates.map { $0.match?.descriptorDistance ?? .max }.sorted()
      return ranking.candidates.enumerated().map { rank, candidate in
        (key: (candidate.part?.key.isEmpty == false ? 0 : 1, distances[rank], rank), candidate)
      }
    }
    var all = rankings[0]
    all.copies = rankings.flatMap(\.copies)
    var seen: Set<UInt64> = []
    all.candidates = placed.sorted { $0.key < $1.key }.map(\.1).filter {
      seen.insert($0.match.map(header.unit.name) ?? 0).inserted
    }
    for remark in rankings.flatMap(\.summary.remarks) where !all.summary.remarks.contains(remark) {
      all.summary.remarks.append(remark)
    }
    if !rankings.allSatisfy({ $0.summary.remarks.contains(.nothingAlike) }) {
      all.summary.remarks.removeAll { $0 == .nothingAlike }
    }
    return all
  }
}
