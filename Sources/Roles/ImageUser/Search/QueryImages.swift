import Base
import ImageEncoder
import ImagePipeline
import Imaging
import Messages
import PictureReading
import RPC
import Similarity
import SiteMessages

extension ImageUser {
  typealias QueryCall = ServerCall<QueryImagesHeader, QueryReply>

  /// Everything that a search needs to know about the query picture.
  struct AnalysedQuery: Sendable {
    var codes: [MaskedCode]
    var views: DescriptorQuery
    var inputs = EncoderInputs()
    /// The query's embedding, once ``ImageUser/embed(_:by:for:)`` has computed it. It stays nil
    /// without an encoder, and for a search that does not use it.
    var embedding: Embedding?
    /// The slot of that embedding's encoder, and the embeddings by further encoders.
    var slot: UInt8 = 0
    var others: [Search.Encoded] = []
    var region: RegionQuery?
    var remarks: [PictureRemark]
    var preview: ShownImage?
    /// The size of the picture as it is displayed, in pixels.
    var size: (width: Int, height: Int)
  }

  func queryImages(_ call: QueryCall) async throws {
    let header = try await call.receiveMessage()
    guard (1...ImageUserLimits.maximumCount).contains(header.count) else {
      throw RPCError(
        .invalidArgument,
        "\(header.count) results were requested; 1 to \(ImageUserLimits.maximumCount) are possible")
    }
    guard header.purpose != .research || mainIndex != nil else {
      throw RPCError(.invalidArgument, "only researchers search among pseudonymised cases")
    }
    guard !header.byCode || (header.region == nil && header.filter == nil && !header.otherPatients)
    else {
      throw RPCError(.invalidArgument, "a search by codes knows neither regions nor filters")
    }
    guard header.exampleCount <= (header.byCode ? 0 : Feedback.maximumExamples) else {
      throw RPCError(
        .invalidArgument,
        "a search may have \(Feedback.maximumExamples) examples, and one by codes none")
    }
    let query = try await Query(
      header, previewSide: header.withPreviews ? Preview.side : 0, of: call, at: self)
    let access = CaseAccess(for: header, at: self, call.context)
    var ranking = try await CaseChoice(query: query, header: header, access: access).ranking(
      places: Int(header.count))
    ranking.summary.query = query.metadata
    ranking.summary.fileID = query.stored?.file.bytes ?? []
    ranking.summary.query?.width = UInt32(query.analysed.size.width)
    ranking.summary.query?.height = UInt32(query.analysed.size.height)
    ranking.summary.preview = query.analysed.preview.map(Preview.init)
    let first = ranking.candidates.prefix(Int(header.count)).map(\.file.entry.fileID)
    call.context.audit(
      files: first,
      detail: header.withFiles
        ? "with originals" : header.withPreviews ? "with previews" : "metadata only")
    try await call.send(QueryReply(content: .summary(ranking.summary)))
    let audited = Set(first)
    try await ResultRelay(ranking: ranking, header: header, access: access).run { found in
      var result = found.result
      result.preview = found.picture.map(Preview.init)
      if !audited.contains(result.fileID) { call.context.audit(files: [result.fileID]) }
      try await call.send(QueryReply(content: .result(result)))
      try await found.file?.forEachPiece { try await call.send(bulk: $0) }
      return true
    }
  }

  /// Receives the file of a query, and reads it within the limit for memory. `read` may make one
  /// copy.
  func receiveQuery<Request, Reply, Value: Sendable>(
    _ fileBytes: UInt64, of call: ServerCall<Request, Reply>,
    read: ([UInt8]) async throws -> Value
  ) async throws -> Value {
    guard fileBytes <= UInt64(limits.wholeFileBytes) else {
      throw PipelineError.fileTooLarge(
        sizeBytes: fileBytes, maximumBytes: limits.wholeFileBytes)
    }
    let (bytes, memory) = try await call.receiveBulk(
      count: fileBytes, maximum: limits.wholeFileBytes, entering: filesInMemory,
      workBytes: 2 * Int(fileBytes))
    defer { memory.leave() }
    return try await read(bytes)
  }

  func keepQuery(_ call: ServerCall<KeepQueryHeader, KeptQuery>) async throws {
    let header = try await call.receiveMessage()
    let caller = call.context.identity
    let id = try await receiveQuery(header.fileBytes, of: call) { file in
      _ = try await readers.read(file, .init(.middle), for: caller).picture
      return try await queries.keep(file, for: caller)
    }
    call.context.audit(detail: "query \(id)")
    try await call.send(KeptQuery(queryID: id.bytes))
  }

  /// Reads a kept query within the limit for memory.
  func withKeptQuery<Value: Sendable>(
    _ idBytes: [UInt8], _ context: CallContext, read: ([UInt8]) async throws -> Value
  ) async throws -> Value {
    guard let id = QueryID(idBytes) else { throw KeptQueries.unknown }
    try await queries.admit(id, to: context.caller)
    let sizeBytes = try await queries.sizeBytes(of: id)
    context.audit(detail: "query \(id)")
    // Reserve memory for the sealed file and for two copies while it is opened.
    let memory = try await filesInMemory.enter(sizeBytes: 3 * sizeBytes, for: context.caller)
    defer { memory.leave() }
    return try await read(queries.file(id))
  }

  /// Decodes a query picture, and computes its codes, its descriptors and the encoders' inputs.
  ///
  /// - Parameters:
  ///   - header: gives the frame, the region and the way of ranking.
  ///   - previewSide: the side of the preview in pixels, or 0 for none.
  ///   - modalities: those that the search admits, or empty for all.
  ///   - known: the embedding of the frame, if it is a stored key slice.
  func analyse(
    _ file: PlainFile, _ header: QueryImagesHeader, previewSide: Int,
    modalities: [String] = [], known: EncoderInputs.Known? = nil, for caller: Identity?
  )
    async throws -> AnalysedQuery
  {
    let isEmbedded = !header.byCode && !header.robust
    var inputs = EncoderInputs(known: isEmbedded && header.region == nil ? known : nil)
    if isEmbedded { inputs.slots = models.encoders.slots(ofModalities: modalities) }
    let kinds = inputs.slots.filter { $0 != inputs.known?.slot }
      .map { models.encoders.all[Int($0)].input }
    func read(_ input: EncoderInput?, isFirst: Bool) async throws -> Reading {
      let job = ReadJob(
        header.frameNumber == 0 ? .middle : .listed,
        frames: header.frameNumber == 0 ? [] : [header.frameNumber - 1],
        model: isFirst ? models.model : nil, previewSide: isFirst ? previewSide : 0,
        encoderInput: input, encodesAsShown: header.region != nil)
      return try await readers.read(file, job, for: caller)
    }
    let reading = try await read(kinds.first, isFirst: true)
    let picture = try reading.picture
    inputs.area = try header.region.map { try RegionQuery.Area($0, of: picture.size) }
    for kind in kinds where inputs.pictures[kind] == nil {
      inputs.pictures[kind] =
        try await kind == kinds[0] ? picture : read(kind, isFirst: false).picture
    }
    guard let description = picture.description else { throw Unreadable.crashed }
    let masker = CodeMasker(codeSpace: models.model.codeSpace, keys: keys.ring)
    let codes = try masker.all(description.code)
    return try await compute { [inputs] in
      AnalysedQuery(
        codes: codes,
        // Only a comparison of descriptors needs the changed views.
        views: header.byCode
          ? DescriptorQuery(description.descriptor) : DescriptorQuery(description),
        inputs: inputs, region: inputs.area.map { RegionQuery($0, of: picture.size, in: nil) },
        remarks: description.remarks + picture.queryRemarks, preview: reading.preview,
        size: picture.size)
    }
  }
}

extension RegionQuery.Area {
  init(_ region: PictureRegion) {
    self.init(
      x: Int(region.x), y: Int(region.y), width: Int(region.width), height: Int(region.height))
  }

  fileprivate init(_ region: PictureRegion, of picture: (width: Int, height: Int)) throws {
    self.init(region)
    guard fits(picture) else {
      throw RPCError(
        .noSuchRegion,
        "the region \(region.x),\(region.y),\(region.width),\(region.height) is not inside the "
          + "picture of \(picture.width) x \(picture.height) pixels")
    }
  }
}
