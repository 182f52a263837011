import ArgumentParser
import Base
import ClusterClient
import Glibc
import Messages
import RPC
import Terminal

/// An image id: 32 hexadecimal digits.
struct ImageIDArgument: ExpressibleByArgument, Sendable {
  let bytes: [UInt8]

  init?(argument: String) {
    guard let id = ImageID(hex: argument) else { return nil }
    bytes = id.bytes
  }

  static var defaultCompletionKind: CompletionKind { .default }
}

struct GetCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "get",
    abstract: "Download an original, byte for byte as it was stored.",
    discussion: """
      The file appears under its name only when it is complete and its SHA-256 has been verified.

      EXAMPLE
        sfmedir get 0f3a5c...e1 -o scan.dcm

      JSON: one line {"type":"image"} with image_id, owner, path, file_name, format, width, \
      height, frames, file_bytes, file_sha256, tags.

      Exit codes: 0; 66 no such image; 69 too few slaves; 74 the file could not be written or \
      exists; see docs/command-line.md.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var age: AgeOptions

  @Argument(help: "The image's id, 32 hexadecimal digits.") var id: ImageIDArgument

  @Option(
    name: [.customShort("o"), .long],
    help: ArgumentHelp("Output file, or - for standard output.", valueName: "file"))
  var output: String

  @Flag(help: "Replace an existing file.") var force = false

  /// The size is unknown before the reply: allow time for a large study.
  private static let expectedBytes: UInt64 = 256 << 20

  func validate() throws {
    if output == "-", outputOptions.json {
      throw ValidationError("-o - and --json cannot both use standard output")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let path = self.output
    if path != "-" {
      if !force, Files.exists(path) {
        throw CommandFailure(FileError("create", path, number: EEXIST))
      }
      try OutputPaths.check([path])
    }
    let cluster = try await connection.connect(output)
    let request = GetImageRequest(imageID: id.bytes, maximumAgeMilliseconds: age.milliseconds)
    do {
      let (call, header) = try await RestartPatience.run(connection.timeouts) {
        let call = try await cluster.imageUser().open(
          ImageUserMethods.getImage,
          CallOptions(timeout: connection.timeouts.transfer(sizeBytes: Self.expectedBytes)))
        try await call.sendLast(request)
        guard let header = try await call.receiveMessage() else {
          throw RPCError(.internalError, "the reply is empty")
        }
        return (call, header)
      }
      try await receive(header, over: call, to: path)
      var line: JSONObject = [
        "type": "image", "image_id": .string(id.bytes.hex), "owner": .string(header.owner),
        "path": .string(path),
      ]
      ImageLine.add(header.tags ?? ImageTags(), to: &line)
      output.emit(line)
      if path != "-" {
        output.print("\(printable(path)): \(Units.bytes(header.fileBytes)), SHA-256 verified")
      }
      return .success
    } catch let error as RPCError {
      throw CommandFailure(error, during: "downloading \(id.bytes.hex)")
    }
  }

  private func receive(
    _ header: GetImageHeader, over call: ClientCall<GetImageRequest, GetImageHeader>,
    to path: String
  ) async throws {
    let destination: OriginalSink.Destination =
      path == "-" ? .standardOutput : .file(path, replacing: force)
    let sink = try OriginalSink(
      destination, tags: header.tags ?? ImageTags(), imageID: id.bytes)
    try await call.receiveFile(count: header.fileBytes) { try sink.take($0) }
    // Wait for the end of the call: only then all shadows were valid.
    guard try await call.receive() == nil else {
      throw RPCError(.internalError, "got more data than announced")
    }
    try sink.finish()
  }
}
