import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity
import SiteMessages
import UserCore

/// The pictures that a reader has liked or rejected. It omits those that the call may not see.
struct QueryExamples: Sendable {
  private(set) var pictures: [Feedback.Example] = []
  /// The patients or series of the examples.
  private(set) var units: Set<UInt64> = []

  private let view: CatalogueView
  private let unit: ResultUnit
  /// The slot of the query's encoder, or nil if the query has no embedding.
  private let slot: UInt8?
  private var withEmbeddings: Bool { slot != nil }

  init(_ header: QueryImagesHeader, _ view: CatalogueView, embeddedBy slot: UInt8?) async throws {
    self.view = view
    self.slot = slot
    unit = header.unit
    for (number, example) in (header.like + header.unlike).enumerated() {
      do {
        let (descriptor, embedding) = try await picture(of: example)
        if withEmbeddings, embedding == nil { continue }
        pictures.append(
          Feedback.Example(
            descriptor: descriptor, embedding: embedding, isLiked: number < header.like.count))
      } catch  where !RPCError(answering: error).concernsAllFiles {
        // Skip the example, so that a link still works when one of its cases is gone. The reply has
        // a remark.
      }
    }
  }

  private mutating func picture(of example: QueryExample) async throws -> (Descriptor, Embedding?) {
    let access = view.access
    let options = QueryImagesHeader(frameNumber: example.frameNumber, robust: !withEmbeddings)
    let slots = slot.map { [$0] } ?? []
    func analyse(_ file: PlainFile) async throws -> (Descriptor, Embedding?) {
      let caller = access.context.caller
      let found = try await access.resources.embed(
        access.analyse(file, options, previewSide: 0), by: slots, for: caller)
      return (found.views.descriptor, found.embedding)
    }
    guard example.id.count == FileID.byteCount else {
      return try await access.withKeptQuery(example.id) {
        try await analyse(.whole($0))
      }
    }
    let id = try await CatalogueView.file(standingFor: example.id, access)
    guard let file = try await view.file(id) else { throw CaseAccess.unavailable }
    access.context.audit(files: [id.bytes])
    let stored = try await view.index.pictures(of: file.object)
    if let any = stored.first {
      units.insert(unit == .patient ? any.patient : UInt64(any.place.series))
    }
    let frame = Label(frameNumber: example.frameNumber).frame(
      of: file.entry.metadata ?? FileMetadata())
    if let own = stored.first(where: { $0.file == file.number && $0.frame == frame }),
      own.embedding != nil && own.place.encoder == slot || !withEmbeddings
    {
      return (own.descriptor, own.embedding)
    }
    let opened = try await access.fetch(id, withContent: true)
    defer { opened.memory?.leave() }
    return try await analyse(opened.content)
  }
}
