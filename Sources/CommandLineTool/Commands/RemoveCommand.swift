import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct RemoveCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "rm",
    abstract: "Delete images of this owner.",
    discussion: """
      Deletes the image's key at once, so that no remaining data can be decrypted. Its shadows are \
      deleted later.

      EXAMPLE
        sfmedir rm 0f3a5c...e1

      JSON: a line {"type":"image"} for each id with image_id, status (removed, not_found, failed, \
      not_tried), error, advice, code, reason; then one {"type":"summary"} with removed, failed, \
      not_tried.

      Exit codes: 0 all removed; 1 some were not found or failed; 66 the only image was not found; \
      69 or 75 no owner or no leader replied to the first call; see docs/command-line.md.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The images' ids, 32 hexadecimal digits each.") var ids: [ImageIDArgument]

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    let owner = try cluster.imageOwner()
    return try await removeEach(output) { await remove($0, from: owner) }
  }

  /// Removes the images one by one. Stops when no daemon replies, because each further call would
  /// also time out.
  func removeEach(
    _ output: Output, _ remove: (ImageIDArgument) async -> CommandFailure?
  ) async throws -> ExitStatus {
    var failures: [CommandFailure] = []
    var tried = 0
    for id in ids {
      var line: JSONObject = ["type": "image", "image_id": .string(id.bytes.hex)]
      if failures.last?.isUnanswered == true {
        line["status"] = "not_tried"
        output.emit(line)
        continue
      }
      tried += 1
      if let failure = await remove(id) {
        failures.append(failure)
        line["status"] = failure.status == .notFound ? "not_found" : "failed"
        failure.add(to: &line)
      } else {
        line["status"] = "removed"
      }
      output.emit(line)
      try Task.checkCancellation()
    }
    output.fail(items: failures)
    let (removed, notTried) = (tried - failures.count, ids.count - tried)
    output.emit([
      "type": "summary", "removed": JSONValue(removed), "failed": JSONValue(failures.count),
      "not_tried": JSONValue(notTried),
    ])
    if removed > 0 { output.print("\(Units.count(removed, "image")) removed") }
    if notTried > 0 {
      output.remark(
        "\(Units.count(notTried, "image")) not tried; run the command again to remove them")
    }
    if failures.isEmpty { return .success }
    return tried == 1 ? failures[0].status : .someFailed
  }

  private func remove(_ id: ImageIDArgument, from owner: Channel) async -> CommandFailure? {
    let request = RemoveImageRequest(imageID: id.bytes)
    do {
      let reply = try await RestartPatience.run(connection.timeouts) {
        try await owner.unary(
          ImageOwnerMethods.removeImage, request, CallOptions(timeout: connection.timeouts.small))
      }
      if reply.existed { return nil }
      return CommandFailure(
        RPCError(.notFound, "this owner has no such image"), during: "removing \(id.bytes.hex)")
    } catch {
      return CommandFailure(error, during: "removing \(id.bytes.hex)")
    }
  }
}
