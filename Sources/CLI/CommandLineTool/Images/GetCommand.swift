import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct GetCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "get",
    abstract: "Download an original, byte for byte as it was stored.",
    discussion: """
      The file appears under its name only when it is complete and its SHA-256 has been verified.
      Other sites than the owner's get DICOM files pseudonymised.

      EXAMPLE
        sfmedir get 0f3a5c81d2e1 -o scan.dcm

      JSON: one line {"type":"image"} with image_id, owner, path, file_name, format, width, \
      height, frames, file_bytes, file_sha256, modality, plane, patient, labels.

      Exit codes: 0; 66 no such image; 69 too few slaves; 74 the file could not be written or \
      exists.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var age: AgeOptions

  @Argument(help: IDPrefix.help) var id: IDPrefix

  @Option(
    name: [.customShort("o"), .long],
    help: ArgumentHelp("Output file, or - for standard output.", valueName: "file"))
  var output: String

  @Flag(help: "Replace an existing file.") var force = false

  func validate() throws {
    if output == "-", outputOptions.json {
      throw ValidationError("-o - and --json cannot both use standard output")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let path = self.output
    if path != "-" {
      if !force, Runtime.disk.exists(path) {
        throw CommandFailure.taken(path, hasForce: true)
      }
      try OutputPaths.check([path])
    }
    let user = try await connection.remote(.imageUser, output)
    do {
      let id = try await IDCompletion(user, maximumAgeMilliseconds: age.milliseconds)(id)
      let request = GetFileRequest(fileID: id.bytes, maximumAgeMilliseconds: age.milliseconds)
      let header = try await user.download(
        request, to: path == "-" ? .standardOutput : .file(path, replacing: force))
      var line: JSONObject = [
        "type": "image", "image_id": .string(id.bytes.hex), "owner": .string(header.owner),
        "path": .string(path),
      ]
      ImageLine.add(header.tags ?? FileMetadata(), to: &line)
      output.emit(line)
      if path != "-" {
        output.print("\(printable(path)): \(Units.bytes(header.fileBytes)), SHA-256 verified")
      }
      return .success
    } catch let error as RPCError {
      throw CommandFailure(error, during: "downloading \(id.digits)")
    }
  }
}
