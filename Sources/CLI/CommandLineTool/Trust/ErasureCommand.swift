import ArgumentParser
import Base
import ClusterClient
import Enrollment
import KeyControl
import Messages
import RPC
import Terminal

struct ErasureCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "erasure",
    abstract: "List the erasures, show the signed receipt of one, or lift it.",
    discussion: """
      'sfmedir rm --erase' orders an erasure. Its first receipt names the day on which the slaves \
      destroy the last byte. Fetch the completed one after that day, and keep it: a restore \
      from older copies can take it. The cluster keeps the last 100 receipts, and all orders.

      What was erased cannot be stored again, nor can the earlier studies of an erased patient. \
      Officers lift a mistaken erasure with --lift; that brings no file back. If a study is \
      refused as 'ErasureInDoubt', they admit it with --lift --study, or erase its id to have it \
      dropped. For an erasure that 'sfmedir import' has brought, they give no number.

      Anybody can check a saved receipt: openssl pkeyutl -verify -rawin -digest sha256 -certin \
      -inkey FILE.pem -sigfile FILE.sig -in FILE

      EXAMPLE
        sfmedir admin erasure
        sfmedir admin erasure 1798171200000 --receipt erased.txt
        sfmedir admin erasure 1798171200000 --lift

      JSON: for each erasure a line {"type":"erasure"} with number, site, whole_site, ids, \
      signed_by, state (hiding, purging, deleting, waiting, destroying, finished, void), erased, \
      unknown_ids, awaited, receipt, due_at_milliseconds, lifts. An order that has the number of \
      an erasure as lifts has the admitted studies as ids. A list of more than 1000 due studies \
      has no ids, but studies and spared_studies; --receipt saves the ids as FILE.studies.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The number of the erasure whose receipt you want.") var number: UInt64?
  @OptionGroup var receipt: ReceiptOptions
  @Flag(help: "As officers: let all that this erasure keeps out be stored again.") var lift = false
  @Option(
    help: ArgumentHelp(
      "With --lift: admit only this study, in spite of all erasures so far. Repeat it for more.",
      valueName: "id"))
  var study: [String] = []

  var waitsForEvents: Bool { receipt.waits }

  private var studies: [[UInt8]] {
    study.compactMap { IDPrefix($0)?.whole }.filter { Subject($0)?.level == .study }
  }

  func validate() throws {
    if receipt.waits, number == nil {
      throw ValidationError("--wait and --receipt require the number of an erasure")
    }
    guard !lift || number != 0 && (number != nil || !study.isEmpty) && !receipt.waits else {
      throw ValidationError("--lift requires the number of an erasure, and gives no receipt")
    }
    guard lift || study.isEmpty else { throw ValidationError("--study requires --lift") }
    guard studies.count == study.count else {
      throw ValidationError("--study takes the whole id of a study, as the refusal names it")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let calls = try await connection.trustCalls(output)
    guard let number = number ?? (lift ? ErasureOrder.imported : nil) else {
      return try await listErasures(calls, output)
    }
    guard lift else { return try await receipt.show(number, calls, output) }
    let order = try await calls.call(
      TrustMethods.orderErasure, ErasureOrder(lifts: number, admittedStudies: studies),
      during: "lifting the erasure")
    return try await receipt.show(order.number, isNew: true, calls, output)
  }
}

extension Erasure {
  fileprivate var state: String {
    if isVoid { return "void" }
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
    var line: JSONObject = [
      "type": "erasure", "number": JSONValue(order.number), "site": .string(order.site),
      "whole_site": .bool(order.wholeSite),
      "ids": list((order.subjectIDs + order.admittedStudies).map(\.hex)),
      "signed_by": list(order.signers.split(separator: ", ").map(String.init)),
      "state": .string(state),
      "erased": JSONValue(outcome.erasedFiles),
      "unknown_ids": list(outcome.unknownIDs.map(\.hex)), "awaited": list(awaited),
      "receipt": .string(validReceipt?.text ?? ""),
      "due_at_milliseconds": JSONValue(dueAtMilliseconds), "lifts": JSONValue(order.lifts),
    ]
    if let part = order.part {
      line["studies"] = JSONValue(part.studies)
      line["spared_studies"] = JSONValue(outcome.sparedStudies)
    }
    return line
  }

  /// Says what a finished order without a receipt has done. Throws if that is not what the caller
  /// has waited for.
  fileprivate func report(wantsReceipt: Bool, isNew: Bool, to output: Output) throws {
    let order = order ?? ErasureOrder()
    if isVoid, isNew, order.wholeSite {
      throw CommandFailure(
        .someFailed, "a legal hold has stopped the erasure, but the site has lost its keys",
        advice: "get them back within undo_days, with 'sfmedir restore --before'")
    }
    if isVoid, isNew {
      throw CommandFailure(
        .temporary,
        "nothing was erased, because a patient or a study has just changed, or is under a hold",
        advice: "repeat the command, and check what it shows")
    }
    let text =
      isVoid
      ? "erasure \(order.number) has no effect: it was refused, or a restore has undone it"
      : order.lifts == 0
        ? "erasure \(order.number) is finished; its receipt is no longer kept"
        : "\(order.liftedErasure) is lifted"
          + (order.liftsWhole ? "" : " for \(SubjectCounts(of: order.admittedStudies).text)")
          + "; send the files again"
    guard !wantsReceipt else { throw CommandFailure(.notFound, text, code: "NOT_FOUND") }
    output.print(text)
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
          advice: "'sfmedir admin erasure' lists them", code: "NOT_FOUND")
      }
      erasure = first
      let awaited = first.awaited.isEmpty ? "the receipt" : first.awaited.joined(separator: ", ")
      let isPending = waits ? first.validReceipt == nil : isNew && first.stage == .hiding
      return isPending && first.stage != .finished ? "\(first.state): waiting for \(awaited)" : nil
    }
    output.emit(erasure.line)
    let spared = erasure.isVoid ? 0 : erasure.outcome?.sparedStudies ?? 0
    if spared > 0 {
      output.remark(
        "not erased: \(SubjectLevel.study.text(count: spared)), because one of them has just"
          + " changed, or is under a hold; list them again with 'sfmedir admin retention --due'")
    }
    let status = spared > 0 ? ExitStatus.someFailed : .success
    guard let signed = erasure.validReceipt else {
      if erasure.stage == .finished {
        try erasure.report(wantsReceipt: waits, isNew: isNew, to: output)
      } else {
        output.print("erasure \(number) is \(erasure.state); \(later)")
      }
      return status
    }
    guard let authority = Certificate(der: signed.authority),
      authority.publicKey.isValid(signed.signature, for: Array(signed.text.utf8))
    else { throw EnrollmentError.malformedReply("the receipt's signature is wrong") }
    let text = SavedReceipt.readablePart(of: signed.text)
    for line in text.split(separator: "\n", omittingEmptySubsequences: false) {
      output.print(printable(String(line)))
    }
    output.print(
      "Signed by the authority \(sha256(signed.authority).hex.prefix(16)); the signature is valid.")
    if let receipt {
      for (suffix, bytes) in try await attachments(of: erasure, calls, output) + [
        (".sig", signed.signature), (".pem", Array((authority.pem + "\n").utf8)),
        ("", Array(signed.text.utf8)),
      ] {
        try Runtime.disk.write(bytes, to: receipt + suffix, replacing: false)
      }
    }
    return erasure.outcome?.unknownIDs.isEmpty == true ? status : .someFailed
  }

  /// Returns the files with the studies and the orders of a long list, by their suffixes. The
  /// cluster keeps them until the erasure is finished.
  private func attachments(of erasure: Erasure, _ calls: TrustCalls, _ output: Output) async throws
    -> [(String, [UInt8])]
  {
    guard let part = erasure.order?.part else { return [] }
    let parts = try await calls.list(
      TrustMethods.listErasures, ListErasuresRequest(number: part.lastNumber, asParts: true),
      during: "listing the erased studies")
    guard parts.count == part.orders else {
      output.remark(
        "the ids are no longer kept; they are beside the first receipt, and in the audit")
      return []
    }
    let orders = parts.filter { !$0.isVoid }.compactMap(\.order).map(SavedReceipt.section)
    return [
      (".studies", DueList.text(ofStudiesIn: parts)), (".orders", Array(orders.joined().utf8)),
    ]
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
      if let part = order.part { counts.studies = part.studies }
      counts.files = erasure.outcome?.erasedFiles ?? counts.files
      let files = order.lifts == 0 ? counts.text : "lifts \(order.liftedErasure)"
      table.add([
        "\(order.number)", Units.time(milliseconds: order.orderedAtMilliseconds), order.site,
        order.unknownShadows ? "unknown shadows" : order.wholeSite ? "the whole site" : files,
        order.signers, erasure.state,
        erasure.validReceipt == nil
          ? "" : String(Units.time(milliseconds: erasure.dueAtMilliseconds).prefix(10)),
        erasure.awaited.joined(separator: ", "),
      ])
    }
    if erasures.isEmpty { output.print("nothing was erased yet") } else { output.print(table) }
    return .success
  }
}
