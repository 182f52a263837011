import Base
import Dicom
import Enrollment
import Keys
import Messages
import RPC

/// Lists stored images in pages and decrypts their tags, for owners and users.
public struct ImageListing: Sendable {
  private let masters: MasterReads
  private let keys: KeySource

  public static let maximumLimit: UInt32 = 1000
  /// Keeps a reply well below the maximum frame size, even with large tags.
  private static let maximumReplyBytes = 512 << 10

  public init(masters: MasterReads, keys: KeySource) {
    self.masters = masters
    self.keys = keys
  }

  /// - Parameters:
  ///   - owner: lists only images of this owner.
  ///   - study: a token from a record. If it is not empty, lists only that study.
  public func page(
    _ request: ListOwnImagesRequest, owner: String, study: [UInt8] = [], _ context: CallContext
  ) async throws -> ListOwnImagesReply {
    guard [0, ImageID.byteCount, ImageID.byteCount + 2].contains(request.after.count) else {
      throw RPCError(
        .invalidArgument, "an image id has 16 bytes, but \(request.after.count) were given")
    }
    let limit = request.limit == 0 ? Self.maximumLimit : min(request.limit, Self.maximumLimit)
    var reply = ListOwnImagesReply()
    var replyBytes = 0
    var question = ListImagesRequest(
      after: request.after, maximumAgeMilliseconds: request.maximumAgeMilliseconds,
      removed: request.removed, studyToken: study)
    if !request.studyUid.isEmpty || !request.patient.isEmpty {
      let naming = try ImageNaming(owner: owner, keys: keys.ring)
      question.studyToken = naming.token(.study, request.studyUid)
      if !request.patient.isEmpty {
        question.patientToken = try naming.patientToken(typed: request.patient)
      }
    }
    repeat {
      question.limit = limit
      let records = try await ask(question, context)
      var images: [OwnImage] = []
      for record in records.records {
        images += await ImageOpener(for: record, keys: keys).entries(for: record)
      }
      for image in images where image.owner == owner {
        // A master could list any record. An entry without tags reports its problem.
        if let tags = image.tags, !request.selects(tags) { continue }
        let size = image.encoded().count
        guard reply.images.count < Int(limit), replyBytes + size <= Self.maximumReplyBytes else {
          reply.more = true
          return reply
        }
        replyBytes += size
        reply.images.append(image)
        context.audit(images: [image.imageID])
      }
      guard records.more, let last = images.last else { return reply }
      guard question.after.lexicographicallyPrecedes(last.position) else {
        throw RPCError(.internalError, "the master's list does not advance")
      }
      question.after = last.position
    } while true
  }

  /// The files of a pack that are not removed, in the order of their instance numbers.
  public func files(ofPack id: [UInt8], maximumAgeMilliseconds: UInt64 = 0, _ context: CallContext)
    async throws -> [OwnImage]
  {
    let request = ListImagesRequest(maximumAgeMilliseconds: maximumAgeMilliseconds, packID: id)
    var files: [OwnImage] = []
    try await forEachPage(of: request, context) { pack, opener in
      files += try await compute { opener.entries(for: pack) }
    }
    return files
  }

  /// The same files, with what ``ImageOpener/head(of:from:)`` needs. Those that cannot be opened
  /// are missing. Throws `NotEnoughShadows`.
  public func records(ofPack id: [UInt8], _ context: CallContext) async throws
    -> [[UInt8]: OpenedRecord]
  {
    var records: [[UInt8]: OpenedRecord] = [:]
    try await forEachPage(of: ListImagesRequest(packID: id, withRemainders: true), context) {
      pack, opener in
      guard pack.files.allSatisfy({ $0.sealed != nil }) else {
        throw RPCError(.notEnoughShadows, "the files of pack \(id.hex) cannot be read")
      }
      records.merge(try await compute { try opener.files(of: pack) }) { $1 }
    }
    return records
  }

  private func forEachPage(
    of request: ListImagesRequest, _ context: CallContext,
    _ take: (ImageRecord, ImageOpener) async throws -> Void
  ) async throws {
    var (question, count) = (request, 0)
    while count < PackLimits.files {
      let page = try await ask(question, context)
      guard let pack = page.records.first, pack.imageID == request.packID,
        let last = pack.files.last
      else { return }
      try await take(pack, await ImageOpener(for: pack, keys: keys))
      guard page.more else { return }
      question.after = ImageRecord(files: [last], packID: pack.imageID).listPosition
      count += pack.files.count
    }
  }

  /// Asks the masters for the ids that begin with these digits.
  public func complete(_ request: CompletionRequest, _ context: CallContext) async throws
    -> CompletionReply
  {
    try await masters.ask(maximumAgeMilliseconds: request.maximumAgeMilliseconds, within: context) {
      try await $0.unary(MasterCloudMethods.completeID, request, CallOptions(within: context))
    }
  }

  private func ask(
    _ question: ListImagesRequest, _ context: CallContext
  ) async throws -> ListImagesReply {
    try await masters.ask(
      maximumAgeMilliseconds: question.maximumAgeMilliseconds, within: context
    ) {
      try await $0.unary(MasterCloudMethods.listImages, question, CallOptions(within: context))
    }
  }

}

extension ListOwnImagesRequest {
  fileprivate func selects(_ image: ImageTags) -> Bool {
    guard studyUid.isEmpty || image.dicom?.studyUid == studyUid else { return false }
    return patient.isEmpty || image.patientIDs.contains(Patient.id(from: patient))
  }
}
