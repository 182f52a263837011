import Base
import Dicom
import DicomWeb
import HTTP
import ImagePipeline
import Messages
import RPC

/// WADO-RS for whole objects and their metadata (PS3.18, section 10.4).
struct Retrieval {
  let context: RequestContext

  private static let type = "application/dicom"
  private static let explicit = TransferSyntax.explicitLittleEndian
  /// The default of the user's daemon. A larger file is never converted.
  private static let largestConverted: UInt64 = 256 << 20

  func instances() async throws -> HTTPResponse {
    _ = try context.parameters(["accept", "charset"])
    let ranges = context.accepted.compactMap(\.part).filter { $0.includes(Self.type) }
    let singles = context.accepted.filter { $0.name == Self.type && context.names.count == 3 }
    guard !ranges.isEmpty || !singles.isEmpty else {
      throw Problem(406, "Objects exist only as multipart/related; type=\"\(Self.type)\".")
    }
    let wanted = (ranges.isEmpty ? singles : ranges).map { $0.parameters["transfer-syntax"] }
    let files = try await Library(context: context).instances().map {
      (instance: $0, converts: try Self.converts($0, for: wanted))
    }
    // An error of the first file still gets its status.
    let first = try await open(files[...])
    guard !ranges.isEmpty else {
      return HTTPResponse(
        type: Self.type(of: files[0]),
        .stream(sizeBytes: first.header.fileBytes) {
          try await first.call.relay(count: first.header.fileBytes, to: $0)
        })
    }
    let body = MultipartWriter()
    return HTTPResponse(
      type: body.contentType(of: Self.type),
      .stream(sizeBytes: nil) { try await send(files[...], from: first, in: body, to: $0) })
  }

  private typealias File = (instance: Instance, converts: Bool)
  private typealias Opened = (
    call: ClientCall<GetFileRequest, GetFileHeader>, header: GetFileHeader
  )

  /// - Parameter wanted: transfer syntaxes, the best first. Nil stands for the default.
  private static func converts(_ instance: Instance, for wanted: [String?]) throws(Problem) -> Bool
  {
    let stored = instance.dicom.transferSyntax
    let canConvert =
      TransferSyntax.isReadable(stored) && instance.metadata.damage.isEmpty
      && instance.metadata.fileBytes <= largestConverted
    for syntax in wanted {
      if syntax == "*" || syntax == stored { return false }
      // By default, an object that has lost information may keep its syntax.
      if syntax == nil {
        return stored != explicit && canConvert && !TransferSyntax.mayBeLossy(stored)
      }
      if syntax == explicit, canConvert { return true }
    }
    throw Problem(
      406, "An instance has the transfer syntax \(stored), and cannot get the requested one.",
      advice: "Accept transfer-syntax=*" + (canConvert ? " or \(explicit)." : "."))
  }

  private static func type(of file: File) -> String {
    let syntax = file.converts ? explicit : file.instance.dicom.transferSyntax
    return type + (DicomUID.isValid(syntax) ? "; transfer-syntax=\(syntax)" : "")
  }

  /// Asks for the first files in one call.
  private func open(_ files: ArraySlice<File>) async throws -> Opened {
    try context.requireLogin()
    let converts = files.first?.converts == true
    let ids = files.prefix(500).prefix { $0.converts == converts }.map(\.instance.id)
    let request = GetFileRequest(
      fileID: ids[0], furtherIDs: Array(ids.dropFirst()), uncompressed: converts, recent: true)
    return try await context.site.stream(ImageUserMethods.getFile, request, seconds: 3600) {
      ($0, try await $0.header())
    }
  }

  private func send(
    _ files: ArraySlice<File>, from first: Opened, in body: MultipartWriter,
    to write: HTTPResponse.Write
  ) async throws {
    var (rest, (call, header)) = (files, first)
    defer { call.cancel() }
    while let file = rest.popFirst() {
      try await write(
        body.start(
          type: Self.type(of: file), location: context.url(of: file.instance.uids),
          sizeBytes: header.fileBytes))
      try await call.copy(count: header.fileBytes, to: write)
      try await write(body.separator)
      if let next = try await call.receiveMessage() {
        header = next
      } else if !rest.isEmpty {
        (call, header) = try await open(rest)
      }
    }
    try await write(body.end)
  }

  // MARK: Metadata

  func metadata() async throws -> HTTPResponse {
    _ = try context.parameters(["accept", "charset"])
    try context.requireJSON()
    let (library, isWhole) = (Library(context: context), context.names.count < 3)
    let ids =
      isWhole
      ? try await library.series().compactMap(\.central?.fileID)
      : [try await library.instance().id]
    // An error of the first file still gets its status.
    let headers = try await HeaderReader(of: ids, wholeSeries: isWhole, context)
    guard !headers.isEmpty else { throw Library.absent }
    return HTTPResponse(
      type: RequestContext.json,
      .stream(sizeBytes: nil) { write in
        var (text, separator) = (Array("[".utf8), "")
        try await headers.read { id, object in
          var set = object.dataSet.explicit
          let uids = [DicomTag.studyUID, .seriesUID, .instanceUID].compactMap(set.string)
          guard uids.count == 3 else { return }
          context.web.instances.withLock { $0.keep((id, object.transferSyntax), of: uids) }
          set.set(.availableSyntax, object.transferSyntax)
          text += exchange(&separator, with: ",\n").utf8
          JSONValue.object(DicomJSON(bulkURL: context.url(of: uids) + "/bulk").object(set))
            .write(to: &text)
          if text.count >= 256 << 10 { try await write(exchange(&text, with: [])) }
        }
        try await write(text + "]".utf8)
      })
  }
}

extension DicomTag {
  static let availableSyntax = DicomTag(0x0008, 0x3002, .ui)
  static let retrieveURL = DicomTag(0x0008, 0x1190, .ur)
}
