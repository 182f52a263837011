import Base
import Enrollment
import ImagePipeline
import Keys
import Logging
import Messages
import PictureReading
import RPC
import Similarity

/// The medical image owner (MO): receives files from its hospital, encrypts them, and sends them to
/// the masters.
public final class ImageOwner: Sendable {
  let identity: Identity
  let models: ModelSet
  let keys: KeySource
  let master: ServiceClient
  let limits: ImageOwnerLimits
  let rules: [CollectionRule]
  let pseudonymises: Bool
  let headApproval: HeadApproval?
  let entropy: any Entropy
  let audit: (any AuditTrail)?
  let logger: Logger
  let uploads = UploadActivity()
  let gatewayRemovals = Locked(GatewayRemovals())
  /// Limits the uploads from the first byte of a file to the master's reply.
  let imagesInWork: AdmissionGate
  /// Limits the deflated files that are sealed at the same time.
  let inflating: AdmissionGate
  /// Changes for single files of packs take turns, because they replace the same records.
  let packEdits = AdmissionGate(name: "changes of packs", places: 1, bytes: 1, queueLimit: 256)
  /// Questions about a pooled head take turns, because each holds thousands of embeddings.
  let headQuestions = AdmissionGate(name: "sums for heads", places: 1, bytes: 1, queueLimit: 4)
  let readers: ReaderPool
  /// Signalled when there may be images to embed.
  let newImages = Wakeup()
  /// According to the masters' last count.
  let backlog = Locked(Backlog())
  /// The images that re-coding does not try again.
  let unreadable = Locked<Set<[UInt8]>>([])
  /// Counts the passes that spread labels, so that a concurrent upload notices them.
  let labelPasses = Locked<UInt64>(0)
  /// Identifies this process in requests to the masters, which detect repeated requests.
  private let requests: [UInt8]
  private let nextRequest = Locked<UInt64>(1)
  private let status: NodeStatus
  let listing: FileListing

  static let idsPerQuestion = 1000

  public init(
    identity: Identity, certificateExpiresAtMilliseconds: @escaping @Sendable () -> UInt64,
    models: ModelSet, readers: ReaderPool, keys: KeySource, master: ServiceClient,
    anyMaster: ServiceClient? = nil,
    limits: ImageOwnerLimits = ImageOwnerLimits(), rules: [CollectionRule] = [],
    pseudonymises: Bool = true, headApproval: HeadApproval? = nil, audit: (any AuditTrail)? = nil,
    entropy: any Entropy = Runtime.entropy, logger: Logger
  ) {
    self.identity = identity
    self.models = models
    self.readers = readers
    self.keys = keys
    self.master = master
    self.limits = limits
    self.rules = rules
    self.pseudonymises = pseudonymises
    self.headApproval = headApproval
    self.audit = audit
    self.entropy = entropy
    self.logger = logger
    requests = entropy.bytes(16)
    imagesInWork = AdmissionGate(
      name: "images in work", places: limits.imagesInWork, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
    // Every waiting image already has a place in `imagesInWork`, which limits the queue.
    inflating = AdmissionGate(
      name: "deflated files", places: min(limits.workers, 4) + 1, bytes: 1,
      queueLimit: limits.imagesInWork)
    status = NodeStatus(
      identity: identity, certificateExpiresAtMilliseconds: certificateExpiresAtMilliseconds,
      models: models, keys: keys, master: master)
    listing = FileListing(masters: MasterReads(leader: master, any: anyMaster), keys: keys)
  }

  /// Metadata for the log message at the start of the daemon.
  public var facts: Logger.Metadata { status.facts }

  /// The server must use them.
  public var interceptors: [any ServerInterceptor] { [SiteGate(identity)] }

  /// Rewraps records under closed keys and re-codes images in the background.
  public func start(on workers: Workers) {
    startRewrapping(on: workers)
    startRecoding(on: workers)
  }

  public func register(on router: inout Router) {
    router.streaming(ImageOwnerMethods.storeImage) { [self] in try await storeImage($0) }
    router.streaming(ImageOwnerMethods.storeSeries) { [self] in
      try await SeriesUpload(owner: self, call: $0).run()
    }
    router.unary(ImageOwnerMethods.checkFiles) { [self] in try await checkFiles($0, $1) }
    router.unary(ImageOwnerMethods.checkInstances) { [self] in try await checkInstances($0, $1) }
    router.unary(ImageOwnerMethods.labelImages) { [self] in
      try await Labelling(owner: self, context: $1).run($0)
    }
    router.unary(ImageOwnerMethods.removeImage) { [self] in
      try await change($0.fileID, by: MasterCloudMethods.deleteImage, $1)
    }
    router.unary(ImageOwnerMethods.restoreImage) { [self] in
      var reply = try await change($0.fileID, by: MasterCloudMethods.restoreImage, $1)
      if try await repair($0.fileID, $1) { reply.existed = true }
      return reply
    }
    router.streaming(ImageOwnerMethods.supportTraining) { [self] in try await supportTraining($0) }
    router.unary(ImageOwnerMethods.moveImage) { [self] in try await moveImage($0, $1) }
    router.unary(ImageOwnerMethods.withholdPatient) { [self] in try await withholdPatient($0, $1) }
    router.unary(ImageOwnerMethods.listEntries) { [self] request, context in
      try await listing.page(request, owner: identity.node, context)
    }
    router.unary(ImageOwnerMethods.completeID) { [self] in try await listing.complete($0, $1) }
    router.unary(ImageOwnerMethods.ownerStatus) { [self] _, context in
      var reply = await status.reply(context)
      // 'upload --wait' needs a count from after its uploads.
      if !reply.master.isEmpty {
        let counts = try? await master.unary(
          MasterCloudMethods.countCodes, Empty(), CallOptions(within: context, atMost: .seconds(2)))
        if let counts { updateBacklog(counts.counts) } else { reply.master = "" }
      }
      let left = backlog.withLock { $0 }
      reply.imagesToRecode = left.imagesToRecode
      reply.imagesToEmbed = left.imagesToEmbed
      return reply
    }
  }

  private func checkFiles(
    _ request: CheckFilesRequest, _ context: CallContext
  ) async throws -> CheckFilesReply {
    for digest in request.fileDigests where digest.count != 32 {
      throw RPCError(.invalidArgument, "a file digest has 32 bytes, not \(digest.count)")
    }
    let naming = try naming
    let ids = request.fileDigests.map { naming.fileID(fileDigest: $0).bytes }
    return CheckFilesReply(
      stored: try await areStored(ids, as: \.fileIDs, context), fileIDs: ids)
  }

  var naming: SiteNaming {
    get throws { try SiteNaming(owner: identity.node, keys: keys.ring) }
  }

  func opened(_ record: ObjectRecord) async throws -> OpenedRecord {
    try await ImageOpener(for: record, keys: keys).open(record)
  }

  /// Asks the leader about image ids or instance tokens.
  func areStored(
    _ names: [[UInt8]], as field: WritableKeyPath<HasFilesRequest, [[UInt8]]>,
    _ context: CallContext
  ) async throws -> [Bool] {
    var answers: [Bool] = []
    for start in stride(from: 0, to: names.count, by: Self.idsPerQuestion) {
      let asked = Array(names[start...].prefix(Self.idsPerQuestion))
      var question = HasFilesRequest()
      question[keyPath: field] = asked
      let stored = try await context.retrying(attempts: 4) { [question] in
        try await master.unary(
          MasterCloudMethods.hasFiles, question, CallOptions(within: context))
      }.stored
      guard stored.count == asked.count else {
        throw RPCError(
          .internalError,
          "the master answered for \(stored.count) images instead of \(asked.count)")
      }
      answers += stored
    }
    return answers
  }

  /// Removes or restores an image.
  ///
  /// - Parameter replaced: for an upload, the id of the copy that it has compared, or empty.
  func change(
    _ id: [UInt8], by method: Method<DeleteImageRequest, DeleteImageReply>,
    replacing replaced: [UInt8]? = nil, _ context: CallContext
  ) async throws -> RemoveImageReply {
    guard let fileID = FileID(id) else {
      throw RPCError(.invalidArgument, "an image id has 16 bytes, but \(id.count) were given")
    }
    context.audit(images: [id])
    let sequence = nextRequest.withLock { number in
      defer { number += 1 }
      return number
    }
    // Identify the request, so that a new leader answers a retry like the first attempt. The reply
    // says whether the image existed.
    let command = DeleteImageRequest(
      fileID: fileID.bytes, client: requests, sequence: sequence, forUpload: replaced != nil,
      replaces: replaced ?? [])
    let answer = try await ask(method, command, context)
    if !answer.existed { context.audit(detail: "no such image") }
    return RemoveImageReply(
      existed: answer.existed, undoDays: answer.undoDays, packedFiles: answer.packedFiles)
  }

  /// Calls the leader, and retries until the deadline.
  func ask<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, _ context: CallContext
  ) async throws -> Reply {
    try await context.retrying {
      try await master.unary(method, request, CallOptions(within: context))
    }
  }
}
