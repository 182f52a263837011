import Base
import ImageEncoder
import ImagePipeline
import Imaging
import Messages
import PictureReading
import RPC
import Similarity
import SiteMessages
import UserCore

/// Everything that a search needs to know about the query picture.
struct AnalysedQuery: Sendable {
  var codes: [MaskedCode]
  var views: DescriptorQuery
  var inputs = EncoderInputs()
  /// The query's embedding, once ``UserResources/embed(_:by:for:)`` has computed it. It stays nil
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

extension SearchFeature {
  func queryImages(
    _ header: QueryImagesHeader, _ call: ServerCall<QueryImagesHeader, QueryReply>,
    _ given: CaseAccess
  ) async throws {
    guard (1...ImageUserLimits.maximumCount).contains(header.count) else {
      throw RPCError(
        .invalidArgument,
        "\(header.count) results were requested; 1 to \(ImageUserLimits.maximumCount) are possible")
    }
    guard header.purpose != .research || given.isPseudonymised else {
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
      header, previewSide: header.withPreviews ? Preview.side : 0, of: call, given)
    let access = given.renewed()
    var ranking = try await CaseChoice(query: query, header: header, access: access, aids: aids)
      .ranking(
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

  func keepQuery(
    _ header: KeepQueryHeader, _ call: ServerCall<KeepQueryHeader, KeptQuery>, _ access: CaseAccess
  ) async throws {
    let id = try await access.receiveQuery(header.fileBytes, of: call) { file in
      _ = try await access.resources.readers.read(file, .init(.middle), for: call.context.caller)
        .picture
      return try await access.keep(query: file)
    }
    call.context.audit(detail: "query \(id)")
    try await call.send(KeptQuery(queryID: id.bytes))
  }
}

extension CaseAccess {
  /// Receives the file of a query, and reads it within the limit for memory. `read` may make one
  /// copy.
  func receiveQuery<Request, Reply, Value: Sendable>(
    _ fileBytes: UInt64, of call: ServerCall<Request, Reply>,
    read: ([UInt8]) async throws -> Value
  ) async throws -> Value {
    let limits = resources.limits
    guard fileBytes <= UInt64(limits.wholeFileBytes) else {
      throw PipelineError.fileTooLarge(
        sizeBytes: fileBytes, maximumBytes: limits.wholeFileBytes)
    }
    let (bytes, memory) = try await call.receiveBulk(
      count: fileBytes, maximum: limits.wholeFileBytes, entering: resources.filesInMemory,
      workBytes: 2 * Int(fileBytes))
    defer { memory.leave() }
    return try await read(bytes)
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
    modalities: [String] = [], known: EncoderInputs.Known? = nil
  )
    async throws -> AnalysedQuery
  {
    let models = resources.models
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
      return try await resources.readers.read(file, job, for: context.caller)
    }
    let reading = try await read(kinds.first, isFirst: true)
    let picture = try reading.picture
    inputs.area = try header.region.map { try RegionQuery.Area($0, of: picture.size) }
    for kind in kinds where inputs.pictures[kind] == nil {
      inputs.pictures[kind] =
        try await kind == kinds[0] ? picture : read(kind, isFirst: false).picture
    }
    guard let description = picture.description else { throw Unreadable.crashed }
    let codes = try maskedCodes(of: description.code)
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
