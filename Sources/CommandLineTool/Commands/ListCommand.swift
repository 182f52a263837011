import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct ListCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "ls",
    abstract: "List this owner's images, or all that this site may open.",
    discussion: """
      EXAMPLE
        sfmedir ls --all --json

      JSON: a line {"type":"image"} for each image with image_id, owner, file_name, format, width, \
      height, frames, file_bytes, file_sha256, tags, sealed_bytes, stored_at_milliseconds, \
      collection, withheld, removed_at_milliseconds, and error if the tags cannot be decrypted; \
      dicom, outcome, pseudonymised and stays_at_site if they apply; \
      then one {"type":"summary"} with images, bytes.

      Exit codes: 0; 1 some tags cannot be decrypted; see docs/command-line.md.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var age: AgeOptions

  @Flag(help: "List all images that this site may open, of any owner.") var all = false
  @Flag(help: "List this owner's removed images, which can still be restored.") var removed = false

  func validate() throws {
    guard !(all && removed) else { throw ValidationError("--all and --removed exclude each other") }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    // A reader cannot ask the owner's daemon.
    let all = all || (!removed && !cluster.person.roles.contains(.uploader))
    let channel = try all ? cluster.imageUser() : cluster.imageOwner()
    let method = all ? ImageUserMethods.listImages : ImageOwnerMethods.listOwnImages
    var images: [OwnImage] = []
    let request = ListOwnImagesRequest(maximumAgeMilliseconds: age.milliseconds, removed: removed)
    try await ImageLister(channel, timeouts: connection.timeouts, method: method).pages(request) {
      for image in $0 { output.emit(Self.line(of: image)) }
      images += $0
    }
    let bytes = images.reduce(UInt64(0)) { $0.addingClamped($1.tags?.fileBytes ?? 0) }
    output.emit([
      "type": "summary", "images": JSONValue(images.count), "bytes": JSONValue(bytes),
    ])
    if !images.isEmpty { output.print(Self.table(images)) }
    output.print("\(Units.count(images.count, "image")), \(Units.bytes(bytes))")
    return Self.reportProblems(of: images, output)
  }

  /// Reports the images whose tags cannot be decrypted.
  static func reportProblems(of images: [OwnImage], _ output: Output) -> ExitStatus {
    let problems = images.filter { !$0.problem.isEmpty }
    output.fail(
      items: problems.map { image in
        CommandFailure(
          .someFailed, "the tags of \(image.imageID.hex) cannot be decrypted: \(image.problem)",
          advice: "if the daemon lacks a key version, restart it")
      })
    return problems.isEmpty ? .success : .someFailed
  }

  static func line(of image: OwnImage) -> JSONObject {
    var line: JSONObject = [
      "type": "image", "image_id": .string(image.imageID.hex), "owner": .string(image.owner),
    ]
    ImageLine.add(image.tags ?? ImageTags(), to: &line)
    line["sealed_bytes"] = JSONValue(image.sealedBytes)
    line["stored_at_milliseconds"] = JSONValue(image.storedAtMilliseconds)
    line["collection"] = .string(image.collection)
    line["withheld"] = .bool(image.withheld)
    line["removed_at_milliseconds"] = JSONValue(image.removedAtMilliseconds)
    if !image.problem.isEmpty { line["error"] = .string(image.problem) }
    return line
  }

  static func table(_ images: [OwnImage]) -> Table {
    let areRemoved = images.contains { $0.removedAtMilliseconds > 0 }
    var table = Table([
      .init("id"), .init("file"), .init("owner"), .init("collection"), .init("picture", .right),
      .init("size", .right),
      .init(areRemoved ? "removed" : "stored"), .init("tags", isCut: true),
    ])
    for image in images {
      let tags = image.tags ?? ImageTags()
      let pairs = tags.tags.map { "\($0.key)=\($0.value)" }.joined(separator: " ")
      table.add([
        image.imageID.hex, shortened(tags.fileName, to: 40), image.owner,
        image.withheld ? "(withheld)" : image.collection, ImageLine.picture(tags),
        Units.bytes(tags.fileBytes),
        Units.time(
          milliseconds: areRemoved ? image.removedAtMilliseconds : image.storedAtMilliseconds),
        pairs,
      ])
    }
    return table
  }
}
