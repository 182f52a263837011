import Base
import Dicom
import DicomWeb
import HTTP
import HTTPClient
import Messages
import RPC

/// WADO-RS for frames and other large values (PS3.18, section 10.4.1.1.5 and 10.4.1.1.6).
struct PixelRetrieval {
  let context: RequestContext

  private static let octets = "application/octet-stream"
  private static let maximumFrames = 1000
  private static let largestCollectedBytes = 1 << 20
  private static let largestFileBytes = 64 << 20

  /// Throws 400 if the list is malformed, and 404 if the instance lacks one of its frames.
  static func numbers(_ list: String, of instance: Instance) throws(Problem) -> [UInt32] {
    let numbers = list.split(separator: ",", omittingEmptySubsequences: false).map {
      UInt32($0) ?? 0
    }
    guard !numbers.contains(0), numbers.count <= maximumFrames else {
      throw Problem(
        400, "Frame numbers begin with 1, as in frames/1,2,3.",
        advice: "Name at most \(maximumFrames) frames.")
    }
    guard instance.metadata.damage.isEmpty || instance.metadata.frames > 0 else {
      throw Problem(404, "The instance is damaged: \(instance.metadata.damage).")
    }
    if let number = numbers.first(where: { $0 > instance.metadata.frames }) {
      throw Problem(404, "The instance has no frame \(number); it has \(instance.metadata.frames).")
    }
    return numbers
  }

  func frames() async throws -> HTTPResponse {
    _ = try context.parameters(["accept"])
    let uids = Array(context.names.prefix(3))
    // A viewer asks for one frame after the other, and each takes one call.
    if let hint = context.web.instances.withLock({ $0.hint(for: uids) }),
      let number = UInt32(context.names[3]), number > 0
    {
      do { return try await frames([number], of: hint, uids) } catch
        where [404, 406].contains(Problem(error).status)
      {
        // The catalogue has the present copy, or a better message.
      }
    }
    let instance = try await Library(context: context).instance()
    return try await frames(Self.numbers(context.names[3], of: instance), of: instance)
  }

  private func frames(_ numbers: [UInt32], of instance: Instance) async throws -> HTTPResponse {
    try await frames(numbers, of: (instance.id, instance.dicom.transferSyntax), instance.uids)
  }

  private func frames(_ numbers: [UInt32], of file: RecentInstances.Hint, _ uids: [String])
    async throws -> HTTPResponse
  {
    let (type, uncompressed) = try choice(for: file.transferSyntax)
    let request = GetPixelsRequest(
      fileID: file.id, frameNumbers: numbers, uncompressed: uncompressed, uids: uids)
    let (call, first) = try await context.site.stream(
      ImageUserMethods.getPixels, request, seconds: 600
    ) {
      ($0, try await $0.header())
    }
    let body = MultipartWriter()
    let url = context.url(of: uids)
    @Sendable func start(_ header: PixelsHeader, _ number: UInt32) -> [UInt8] {
      body.start(
        type: "\(type); transfer-syntax=\(header.transferSyntax)",
        location: "\(url)/frames/\(number)", sizeBytes: header.sizeBytes)
    }
    // Each piece of a stream costs two changes of threads.
    if numbers.count == 1, first.sizeBytes <= Self.largestCollectedBytes {
      var bytes = start(first, numbers[0])
      bytes.reserveCapacity(2 * bytes.count + Int(first.sizeBytes))
      try await call.relay(count: first.sizeBytes) { bytes += $0 }
      bytes += body.separator + body.end
      return HTTPResponse(type: body.contentType(of: type), .bytes(bytes))
    }
    return HTTPResponse(
      type: body.contentType(of: type),
      .stream(sizeBytes: nil) { write in
        defer { call.cancel() }
        for (at, number) in numbers.enumerated() {
          let header = at == 0 ? first : try await call.header()
          try await write(start(header, number))
          try await call.copy(count: header.sizeBytes, to: write)
          try await write(body.separator)
        }
        _ = try await call.receive()
        try await write(body.end)
      })
  }

  /// The media type of the parts, and whether they must be decompressed (PS3.18, table 8.7.3-5).
  private func choice(for stored: String) throws(Problem) -> (type: String, uncompressed: Bool) {
    let names =
      switch FrameCodec(stored) {
      case nil: [Self.octets]
      case .jpeg: ["image/jpeg"]
      case .jpegLS: ["image/jls", "image/x-jls"]
      case .jpeg2000: TransferSyntax.codec(of: stored) ?? 0 > 200 ? ["image/jphc"] : ["image/jp2"]
      case .runLength: ["image/dicom-rle", "image/x-dicom-rle"]
      }
    for range in context.accepted.compactMap(\.part) where TransferSyntax.isReadable(stored) {
      let syntax = range.parameters["transfer-syntax"]
      let takesStored = syntax == "*" || syntax == stored
      if let name = names.first(where: range.includes), takesStored || syntax == nil {
        return (name, false)
      }
      guard range.includes(Self.octets) else { continue }
      if takesStored { return (names[0], false) }
      if syntax == nil || syntax == TransferSyntax.explicitLittleEndian {
        return (Self.octets, true)
      }
    }
    throw Problem(
      406, "The frames have the transfer syntax \(stored), and cannot get the requested one.",
      advice: "Accept multipart/related; type=\"\(Self.octets)\", or fetch the whole instance.")
  }

  func bulk() async throws -> HTTPResponse {
    _ = try context.parameters(["accept"])
    let (instance, path) = (try await Library(context: context).instance(), context.names[3])
    let stored = instance.dicom.transferSyntax
    if path == DicomTag.pixelData.hex, FrameCodec(stored) != nil, instance.metadata.frames > 0,
      try !choice(for: stored).uncompressed
    {
      guard instance.metadata.frames <= Self.maximumFrames else {
        throw Problem(
          413, "The instance has too many frames.", advice: "Fetch it whole, or by frames.")
      }
      return try await frames(Array(1...instance.metadata.frames), of: instance)
    }
    guard instance.metadata.fileBytes <= Self.largestFileBytes else {
      throw Problem(413, "The instance is too large.", advice: "Fetch it whole, or by frames.")
    }
    let isMultipart = context.accepted.contains {
      $0.name == "multipart/related" || $0.name == "*/*"
    }
    let isPixels = path == DicomTag.pixelData.hex && FrameCodec(stored) != nil
    let request = GetFileRequest(fileID: instance.id, uncompressed: isPixels, recent: true)
    let (memory, file) = try await context.site.stream(ImageUserMethods.getFile, request) { call in
      let count = try await call.header().fileBytes
      guard count <= Self.largestFileBytes else { throw Problem(413, "The pixels are too large.") }
      let memory = try await context.web.files.enter(
        sizeBytes: 3 * Int(count), for: context.site.person)
      let file = try await call.receiveBulk(count: count, maximum: Self.largestFileBytes)
      _ = try await call.receive()
      return (memory, file)
    }
    guard let set = try? DicomObject(file, inflatedLimit: Self.largestFileBytes).dataSet,
      let value = DicomJSON.bulk(at: path, in: set.littleEndian())
    else { throw Problem(404, "The instance has no such value.") }
    let (body, location) = (
      MultipartWriter(), "\(context.url(of: instance.uids))/bulk/\(path.percentEncoded)"
    )
    return HTTPResponse(
      type: isMultipart ? body.contentType(of: Self.octets) : Self.octets,
      .stream(sizeBytes: nil) { write in
        defer { memory.leave() }
        guard isMultipart else { return try await write(Array(value)) }
        try await write(
          body.start(type: Self.octets, location: location, sizeBytes: UInt64(value.count)))
        try await write(value + body.separator + body.end)
      })
  }
}
