import Base
import ClusterClient
import Terminal

/// Does the same to several images, and reports each.
struct ImageBatch {
  private let verb: String
  private let doing: String
  private let done: String

  static let remove = ImageBatch(verb: "remove", doing: "removing", done: "removed")
  static let restore = ImageBatch(verb: "restore", doing: "restoring", done: "restored")
  static let download = ImageBatch(verb: "download", doing: "downloading", done: "downloaded")
  static let move = ImageBatch(verb: "move", doing: "moving", done: "moved")

  /// Stops when no daemon replies, because each further call would also time out.
  ///
  /// - Parameter body: returns the number of files that it has changed, which counts if the id
  ///   stands for a whole pack.
  func run(
    _ ids: [IDPrefix], _ complete: IDCompletion, _ output: Output,
    _ body: ([UInt8]) async throws -> UInt32
  ) async throws -> ExitStatus {
    var failures: [CommandFailure] = []
    var (tried, files) = (0, 0)
    for id in ids {
      var line: JSONObject = ["type": "image", "image_id": .string(id.digits)]
      if failures.last?.isUnanswered == true {
        line["status"] = "not_tried"
        output.emit(line)
        continue
      }
      tried += 1
      do {
        let whole = try await complete(id)
        line["image_id"] = .string(whole.bytes.hex)
        files += Int(try await body(whole.bytes))
        line["status"] = .string(done)
      } catch {
        let failure = CommandFailure(error, during: "\(doing) \(id.digits)")
        failures.append(failure)
        line["status"] = failure.status == .notFound ? "not_found" : "failed"
        failure.add(to: &line)
      }
      output.emit(line)
      try Task.checkCancellation()
    }
    output.fail(items: failures)
    let (succeeded, notTried) = (max(files, tried - failures.count), ids.count - tried)
    output.emit([
      "type": "summary", done: JSONValue(succeeded), "failed": JSONValue(failures.count),
      "not_tried": JSONValue(notTried),
    ])
    if succeeded > 0 { output.print("\(Units.count(succeeded, "image")) \(done)") }
    if notTried > 0 {
      output.remark(
        "\(Units.count(notTried, "image")) not tried; run the command again to \(verb) them")
    }
    if failures.isEmpty { return .success }
    return tried == 1 ? failures[0].status : .someFailed
  }
}
