import ArchiveReader
import ArgumentParser

/// The options of `restore` about erasures that the restored data lack.
struct LaterErasureOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "Keep the erasure of this saved receipt, or of all in this folder. Repeat it for more.",
      valueName: "path"))
  var receipt: [String] = []
  @Option(
    help: ArgumentHelp(
      "Undo this later erasure, such as a thief's, or 'all' of them. Repeat it for more.",
      valueName: "number"))
  var undoErasure: [String] = []

  func validate() throws {
    if let wrong = undoErasure.first(where: { $0 != "all" && UInt64($0) == nil }) {
      throw ValidationError(
        "--undo-erasure takes the number of an erasure or 'all', not '\(wrong)'")
    }
  }

  var sources: ErasureSources {
    var sources = ErasureSources()
    sources.receipts = receipt
    sources.undone = Set(undoErasure.compactMap { UInt64($0) })
    sources.undoesAll = undoErasure.contains("all")
    return sources
  }
}
