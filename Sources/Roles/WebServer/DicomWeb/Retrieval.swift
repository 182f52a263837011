import Base
import Dicom
import DicomWeb
import HTTP
import Messages
import RPC
import SiteClient

/// WADO-RS for whole objects and their metadata (PS3.18, section 10.4).
struct Retrieval {
  let context: RequestContext

  private static let type = "application/dicom"
  private static let explicit = TransferSyntax.explicitLittleEndian

  func instances() async throws -> HTTPResponse {
    _ = try context.supportedParameters(["accept", "charset"])
    let ranges = context.accepted.compactMap(\.part).filter { $0.includes(Self.type) }
    let singles = context.accepted.filter { $0.name == Self.type && context.names.count == 3 }
    guard !ranges.isEmpty || !singles.isEmpty else {
      throw Problem(406, "Objects exist only as multipart/related; type=\"\(Self.type)\".")
    }
    let wanted = (ranges.isEmpty ? singles : ranges).map { $0.parameters["transfer-syntax"] }
    let files = try await Resource(context: context).instances().map {
      (instance: $0, converts: try Self.converts($0, for: wanted))
    }
    // Open the first file before the answer begins, so that its error can still set the status.
    let reader = FileStream(files.map { ($0.instance.id, $0.converts) }, from: context.site)
    try await reader.next()
    guard !ranges.isEmpty else {
      return HTTPResponse(
        type: Self.type(of: files[0]),
        .stream(sizeBytes: reader.leftBytes) { write in
          try await withTaskExecutorPreference(reader.executor) { try await reader.copy(to: write) }
          await reader.finish()
        })
    }
    return multipart(files, from: reader)
  }

  /// Answers with a part for each file. `reader` is at the first one.
  private func multipart(_ files: [File], from reader: FileStream) -> HTTPResponse {
    let body = MultipartWriter()
    @Sendable func start(_ file: File, sizeBytes: UInt64) -> [UInt8] {
      body.start(
        type: Self.type(of: file), location: context.url(of: file.instance.uids),
        sizeBytes: sizeBytes)
    }
    // A body of known length needs no chunks, which cost both sides time. A researcher may get
    // painted copies, whose sizes the list lacks.
    let isSized = !context.site.person.isResearcher && !files.contains(where: \.converts)
    func sizeBytes() -> UInt64 {
      files.reduce(UInt64(body.end.count)) { sum, file in
        let count = file.instance.metadata.fileBytes
        return sum + count + UInt64(start(file, sizeBytes: count).count + body.separator.count)
      }
    }
    return HTTPResponse(
      type: body.contentType(of: Self.type),
      .stream(sizeBytes: isSized ? sizeBytes() : nil) { write in
        try await withTaskExecutorPreference(reader.executor) {
          for (at, file) in files.enumerated() {
            try context.requireLogin()
            if at > 0 { try await reader.next() }
            guard !isSized || reader.leftBytes == file.instance.metadata.fileBytes else {
              throw RPCError(.dataLoss, "a file does not have the size that its list states")
            }
            try await write(start(file, sizeBytes: reader.leftBytes))
            try await reader.copy(to: write)
            try await write(body.separator)
          }
          await reader.finish()
        }
        try await write(body.end)
      })
  }

  private typealias File = (instance: Instance, converts: Bool)

  /// Returns whether the instance must be converted. Throws 406 if no wanted syntax is possible.
  ///
  /// - Parameter wanted: transfer syntaxes, the best first. Nil stands for the default.
  private static func converts(_ instance: Instance, for wanted: [String?]) throws(Problem) -> Bool
  {
    let stored = instance.dicom.transferSyntax
    let canConvert = instance.isConvertible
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

  // MARK: Metadata

  func metadata() async throws -> HTTPResponse {
    _ = try context.supportedParameters(["accept", "charset"])
    try context.requireJSON()
    let resource = Resource(context: context)
    let isWhole = context.names.count < 3
    let ids =
      isWhole
      ? try await resource.series().compactMap { Instance($0.central)?.id }
      : [try await resource.instance().id]
    // Open the first file before the answer begins, so that its error can still set the status.
    let headers = try await HeaderReader(of: ids, wholeSeries: isWhole, context.library)
    guard !headers.isEmpty else { throw Resource.absent }
    return HTTPResponse(
      type: RequestContext.json,
      .stream(sizeBytes: nil) { write in
        var text = Array("[".utf8)
        var separator = ""
        try await headers.read { id, object in
          var set = object.dataSet.explicit
          let uids = [DicomTag.studyUID, .seriesUID, .instanceUID].compactMap(set.string)
          guard uids.count == 3 else { return }
          context.web.instances.withLock { $0.keep((id, object.transferSyntax), of: uids) }
          set.describeFrames(storedIn: object.transferSyntax)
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
  static let retrieveURL = DicomTag(0x0008, 0x1190, .ur)
}
