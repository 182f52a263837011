import Base
import Catalogue
import ImageEncoder
import ImagePipeline
import Messages
import PictureReading
import RPC
import Similarity

/// A query's picture as each encoder takes it. Only the encoders of its nearest cases run, and
/// those are not known before the index has been asked.
struct EncoderInputs: Sendable {
  /// The embedding that a stored key slice has already, with the slot of its encoder.
  typealias Known = (slot: UInt8, embedding: Embedding)

  /// The decoded picture for each kind of input.
  var pictures: [EncoderInput: Reading.Picture] = [:]
  var known: Known?
  /// The query's box, if it has one.
  var area: RegionQuery.Area?

  var isEmpty: Bool { pictures.isEmpty && known == nil }
}

extension ImageUser {
  /// Returns the query with the embeddings of the encoders in these slots. The first one compares
  /// boxes and examples, and chooses the head. If an encoder fails, the query gets no embedding.
  func embed(_ query: AnalysedQuery, by slots: [UInt8], for caller: Identity?) async throws
    -> AnalysedQuery
  {
    let inputs = query.inputs
    var embedded = query
    var embeddings: [EncoderInputs.Known] = []
    for slot in inputs.isEmpty ? [] : slots {
      if let known = inputs.known, known.slot == slot {
        embeddings.append(known)
        continue
      }
      let encoder = models.encoders.all[Int(slot)]
      guard let picture = inputs.pictures[encoder.input],
        let whole = try await encoder.encode(query: picture.encoderInput, by: readers, for: caller)
      else { return query }
      embeddings.append((slot, whole.embedding))
      guard let area = inputs.area, slot == slots[0] else { continue }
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

extension Query {
  /// The number of nearest cases, beyond the requested ones, whose encoders embed the query.
  private static let spareCases = 8

  /// Returns the query with the embeddings that a search among these series needs.
  func embedded(for header: QueryImagesHeader, _ condition: Condition, in view: CatalogueView)
    async throws -> Query
  {
    let user = view.access.user
    let table = user.models.encoders
    var slots: [UInt8] = [0]
    if table.all.count > 1, !analysed.inputs.isEmpty {
      let count = Int(header.count) + Self.spareCases + header.exampleCount
      let narrowed = try await view.narrowed(condition, to: header.filter?.ids ?? [])
      let search = try await view.index.pictures(meeting: narrowed)
        .search(for: analysed.views, nil, count: count, of: header.unit)
      slots = try await compute { search.encodersOfNearest(count, oneFor: header.unit) }
      let modality = metadata.dicom?.modality ?? ""
      let own = table.slot(ofModality: modality)
      if slots.isEmpty || !modality.isEmpty && slots.contains(own) {
        slots = [own] + slots.filter { $0 != own }
      }
    }
    var embedded = self
    embedded.analysed = try await user.embed(analysed, by: slots, for: view.access.context.caller)
    return embedded
  }
}
