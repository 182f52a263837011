import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct RemoveCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "rm",
    abstract: "Remove images, undo that, or erase them.",
    discussion: """
      A removed image is hidden at once. It can be restored for 14 days (undo_days of the \
      masters) and is erased then; 'sfmedir ls --removed' lists such images. Erasing sooner \
      takes several officers and ends with a signed receipt.

      EXAMPLE
        sfmedir rm 0f3a5c81d2e1
        sfmedir rm --undo 0f3a5c81d2e1
        sfmedir rm --erase --wait 0f3a5c81d2e14b7790aa3c5e6f1d2b48

      JSON: a line {"type":"image"} for each id with image_id, status (removed, not_found, \
      failed, not_tried), error, advice, code, reason; then one {"type":"summary"} with removed, \
      failed, not_tried. With --undo: restored instead of removed. With --erase: one line as in \
      'sfmedir admin erasure list'.

      Exit codes: 0 all done; 1 some were not found or failed; 66 the only image was not found; \
      69 or 75 no owner or no leader replied to the first call; 75 signatures are missing.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The images' ids. Except with --erase, their first 12 digits are enough.")
  var ids: [IDPrefix] = []
  @Flag(help: "Restore removed images, and records that a thief has overwritten.") var undo = false
  @Flag(help: "As officers: erase images of your site for good, removed or not.") var erase = false
  @Option(
    help: ArgumentHelp(
      "With --erase: revoke this owner and erase all its images and keys.", valueName: "name"))
  var owner: MemberName?
  @Flag(help: "With --erase: delete the shadows that no image has. 'sfmedir status' counts them.")
  var unknownShadows = false
  @OptionGroup var receipt: ReceiptOptions

  var waitsForEvents: Bool { receipt.waits }

  func validate() throws {
    guard !(undo && erase) else { throw ValidationError("--undo and --erase exclude each other") }
    guard erase || (owner == nil && !unknownShadows && !receipt.waits) else {
      throw ValidationError("--owner, --unknown-shadows, --wait and --receipt require --erase")
    }
    guard [!ids.isEmpty, owner != nil, unknownShadows].count(where: { $0 }) == 1 else {
      throw ValidationError(
        erase ? "give either ids, --owner or --unknown-shadows" : "give at least one id")
    }
    guard !erase || ids.allSatisfy({ $0.whole != nil }) else {
      throw ValidationError("--erase needs whole ids, which 'sfmedir ls --files --full-ids' shows")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if erase {
      let calls = try await connection.trustCalls(output)
      let request = ErasureOrder(
        fileIDs: ids.compactMap(\.whole?.bytes), owner: owner?.resolved(calls) ?? "",
        unknownShadows: unknownShadows)
      let order = try await calls.call(
        TrustMethods.orderErasure, request, during: "ordering the erasure")
      if receipt.waits {
        output.remark("erasure \(order.number) is ordered, and continues if you interrupt this")
      }
      return try await receipt.show(order.number, calls, output)
    }
    let daemon = try await connection.remote(.imageOwner, output)
    var days: UInt32 = 0
    let complete = IDCompletion(daemon)
    let status = try await (undo ? ImageBatch.restore : .remove).run(ids, complete, output) { id in
      let reply = try await daemon.call(
        undo ? ImageOwnerMethods.restoreImage : ImageOwnerMethods.removeImage,
        RemoveImageRequest(fileID: id))
      guard reply.existed else {
        throw RPCError(.notRemovable, "this owner has no such \(undo ? "removed " : "")image")
      }
      days = reply.undoDays
      return max(1, reply.packedFiles)
    }
    if !undo, days > 0 {
      output.print("'sfmedir rm --undo' restores an image within \(Units.count(days, "day"))")
    }
    return status
  }
}
