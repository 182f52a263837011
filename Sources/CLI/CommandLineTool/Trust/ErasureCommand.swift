import ArgumentParser
import Base
import ClusterClient
import Enrollment
import Messages
import RPC
import Terminal

struct ErasureCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "erasure",
    abstract: "List the last erasures, or show the signed receipt of one.",
    discussion: """
      'sfmedir rm --erase' orders an erasure. Its first receipt names the day on which the slaves \
      destroy the last byte. Fetch the completed one after that day.

      Anybody can check a saved receipt: openssl pkeyutl -verify -rawin -digest sha256 -certin \
      -inkey FILE.pem -sigfile FILE.sig -in FILE

      EXAMPLE
        sfmedir admin erasure
        sfmedir admin erasure 1798171200000 --receipt erased.txt

      JSON: for each erasure a line {"type":"erasure"} with number, site, whole_site, ids, \
      signed_by, state (hiding, purging, deleting, waiting, destroying, finished), erased, \
      unknown_ids, awaited, receipt, due_at_milliseconds.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The number of the erasure whose receipt you want.") var number: UInt64?
  @OptionGroup var receipt: ReceiptOptions

  var waitsForEvents: Bool { receipt.waits }

  func validate() throws {
    if receipt.waits, number == nil {
      throw ValidationError("--wait and --receipt require the number of an erasure")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    guard let number else { return try await listErasures(calls, output) }
    return try await receipt.show(number, calls, output)
  }
}

extension Erasure {
  fileprivate var state: String {
    let names = ["hiding", "purging", "deleting", "waiting", "destroying", "finished"]
    return names.dropFirst(Int(stage.rawValue)).first ?? "unknown"
  }

  /// The receipt if it holds now. A repeated erasure keeps its former receipt, which does not hold
  /// until the next purge.
  fileprivate var validReceipt: Receipt? { [.hiding, .purging].contains(stage) ? nil : receipt }

  fileprivate var line: JSONObject {
    let order = order ?? ErasureOrder()
    let outcome = outcome ?? ErasureOutcome()
    func list(_ texts: [String]) -> JSONValue { JSONValue(texts) }
    return [
      "type": "erasure", "number": JSONValue(order.number), "site": .string(order.site),
      "whole_site": .bool(order.wholeSite), "ids": list(order.subjectIDs.map(\.hex)),
      "signed_by": list(decision?.signatures.map(\.officer) ?? []), "state": .string(state),
      "erased": JSONValue(outcome.erasedFiles),
      "unknown_ids": list(outcome.unknownIDs.map(\.hex)), "awaited": list(awaited),
      "receipt": .string(validReceipt?.text ?? ""),
      "due_at_milliseconds": JSONValue(dueAtMilliseconds),
    ]
  }
}

struct ReceiptOptions: ParsableArguments, Sendable {
  @Flag(help: "Wait until sites and masters have purged, and print the signed receipt.")
  var wait = false
  @Option(
    help: ArgumentHelp(
      "Write the receipt to FILE, with FILE.sig and FILE.pem; implies --wait.", valueName: "file"))
  var receipt: String?

  var waits: Bool { wait || receipt != nil }

  func validate() throws {
    guard let receipt else { return }
    if Runtime.disk.exists(receipt) { throw ValidationError("\(receipt) exists already") }
    guard Runtime.disk.exists(receipt.parentFolder) else {
      throw ValidationError("the folder of \(receipt) does not exist")
    }
  }

  /// Shows the receipt of an erasure, or its progress. With `isNew`, waits at least until the files
  /// are hidden and the journal has recorded that.
  func show(_ number: UInt64, isNew: Bool = false, _ calls: TrustCalls, _ output: Output)
    async throws -> ExitStatus
  {
    let later = "'sfmedir admin erasure \(number) --wait' fetches the receipt"
    var erasure = Erasure()
    try await calls.wait(
      advice: "the erasure continues. Start these nodes, or declare them lost and revoke them",
      lastStep: later
    ) {
      let found = try await calls.list(
        TrustMethods.listErasures, ListErasuresRequest(number: number),
        during: "following the erasure")
      guard let first = found.first, first.order?.number == number else {
        if isNew {
          throw CommandFailure(
            .temporary, "erasure \(number) was lost by a promotion or a restore of the key store",
            advice: "the files may still be stored; repeat the command")
        }
        throw CommandFailure(
          .notFound, "there is no erasure \(number)",
          advice: "'sfmedir admin erasure' lists the last 100", code: "NOT_FOUND")
      }
      erasure = first
      let awaited = first.awaited.isEmpty ? "the receipt" : first.awaited.joined(separator: ", ")
      let isPending = waits ? first.validReceipt == nil : isNew && first.stage == .hiding
      return isPending ? "\(first.state): waiting for \(awaited)" : nil
    }
    output.emit(erasure.line)
    guard let signed = erasure.validReceipt else {
      output.print("erasure \(number) is \(erasure.state); \(later)")
      return .success
    }
    guard let authority = Certificate(der: signed.authority),
      authority.publicKey.isValid(signed.signature, for: Array(signed.text.utf8))
    else { throw EnrollmentError.malformedReply("the receipt's signature is wrong") }
    for line in signed.text.split(separator: "\n", omittingEmptySubsequences: false) {
      output.print(printable(String(line)))
    }
    output.print(
      "Signed by the authority \(sha256(signed.authority).hex.prefix(16)); the signature is valid.")
    if let receipt {
      for (suffix, bytes) in [
        (".sig", signed.signature), (".pem", Array((authority.pem + "\n").utf8)),
        ("", Array(signed.text.utf8)),
      ] {
        try Runtime.disk.write(bytes, to: receipt + suffix, replacing: false)
      }
    }
    return erasure.outcome?.unknownIDs.isEmpty == true ? .success : .someFailed
  }
}

extension ErasureCommand {
  private func listErasures(_ calls: TrustCalls, _ output: Output) async throws -> ExitStatus {
    let erasures = try await calls.list(
      TrustMethods.listErasures, ListErasuresRequest(), during: "listing the erasures")
    var table = Table([
      .init("number"), .init("ordered"), .init("site"), .init("what"), .init("signed by"),
      .init("state"), .init("due"), .init("waits for", isCut: true),
    ])
    for erasure in erasures {
      let order = erasure.order ?? ErasureOrder()
      output.emit(erasure.line)
      var counts = SubjectCounts(of: order.subjectIDs)
      counts.files = erasure.outcome?.erasedFiles ?? counts.files
      let files = counts.text
      table.add([
        "\(order.number)", Units.time(milliseconds: order.orderedAtMilliseconds), order.site,
        order.unknownShadows ? "unknown shadows" : order.wholeSite ? "the whole site" : files,
        erasure.decision?.signers ?? "", erasure.state,
        erasure.validReceipt == nil
          ? "" : String(Units.time(milliseconds: erasure.dueAtMilliseconds).prefix(10)),
        erasure.awaited.joined(separator: ", "),
      ])
    }
    if erasures.isEmpty { output.print("nothing was erased yet") } else { output.print(table) }
    return .success
  }
}
