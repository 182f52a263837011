import ArgumentParser
import Base
import Cases
import ClusterClient
import Enrollment
import Messages
import RPC
import SiteMessages
import Terminal

struct PacsProofCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "proof",
    abstract: "Get a signed statement whether the archive has all that a PACS has, or verify one.",
    discussion: """
      Compares each study of the period object by object, and also the studies without a date. \
      Reads each stored file, and compares it with the copy that the PACS sends. The archive takes \
      a corrected copy; 'sfmedir admin pacs sync' fetches what is missing. After a stop, the same \
      command continues within 7 days. The gateway signs the counts, and each difference with its \
      cause. --out NAME.json writes that statement, its signature NAME.json.sig, the certificates \
      NAME.json.pem, and the page NAME.html for printing.

      --verify needs no cluster, but an authority that you trust: that of your login, or the one \
      that --authority names.

      EXAMPLE
        sfmedir admin pacs proof --out proof.json
        sfmedir admin pacs proof --since 2019 --until 2019 --out 2019.json
        sfmedir admin pacs proof --verify proof.json --authority authority.pem

      JSON: the statement as one line {"type":"proof"}, or with --verify as {"type":"verified"}. \
      Among its keys are complete, pacs, since, until, finished_at, listed, readable, differences, \
      gaps, interruption, not_compared, authority_sha256, verdict, contents_compared \
      (docs/formats/proof.md).

      Exit codes: 0 the archive is complete, or the lists of a quick proof agree; 1 there is a \
      difference, or a part could not be listed or compared; 65 the proof does not verify.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var period: PacsPeriod
  @Flag(help: "Compare only the PACS's lists, and no contents.") var quick = false
  @Flag(help: "Begin again, although a stopped proof could continue.") var restart = false
  @Option(help: ArgumentHelp("Save the proof under this name.", valueName: "file"))
  var out: String?
  @Option(help: ArgumentHelp("Verify this saved proof instead.", valueName: "file"))
  var verify: String?
  @Option(
    help: ArgumentHelp(
      "With --verify: the certificate of the cluster's authority, or its SHA-256 fingerprint.",
      valueName: "file or digits"))
  var authority: String?

  func validate() throws {
    let texts = [period.since, period.until, period.from, out]
    let hasFlag = quick || restart || period.withoutUndated
    if verify != nil, texts.contains(where: { $0 != nil }) || hasFlag {
      throw ValidationError("--verify takes only --authority")
    }
    guard verify != nil || authority == nil else {
      throw ValidationError("--authority requires --verify")
    }
    guard let out else { return }
    guard out.hasSuffix(".json") else { throw ValidationError("--out must end with .json") }
    if let taken = SignedProof.paths(for: out).first(where: Runtime.disk.exists) {
      throw ValidationError("\(taken) exists already")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let verify {
      let proof = try SignedProof(at: verify)
      var statement = try proof.verified(by: trustedAuthority())
      statement["type"] = "verified"
      if statement.string("verdict") == nil, statement.bool("complete") == true {
        output.remark("an earlier version has made this proof; its page overstates the result")
      }
      statement = ProofVerdict.restating(statement)
      return show(statement, "The signature is valid", output)
    }
    try OutputPaths.check(out.map(SignedProof.paths) ?? [])
    var request = try period.request(.proof)
    request.readsContent = !quick
    request.restarts = restart
    var proof = SignedProof()
    let gateway = try await connection.remote(.gateway, output)
    try await request.follow(at: gateway, timeout: connection.timeout, output) { reply in
      proof.add(reply)
      for study in reply.studies where study.isRefiled { output.remark(study.refiledText) }
    }
    let statement = try proof.verified(by: nil)
    if let out { try proof.write(to: out) }
    let saved = out.map { "Saved as \($0), with the page \(SignedProof.paths(for: $0)[3])" }
    return show(statement, saved ?? "Not saved; use --out", output)
  }

  /// Returns the SHA-256 of the authority's certificate.
  private func trustedAuthority() throws -> [UInt8] {
    let digits = authority?.lowercased().filter { $0 != ":" && $0 != " " }
    if let fingerprint = digits.flatMap({ [UInt8](hex: $0) }), fingerprint.count == 32 {
      return fingerprint
    }
    let login = authority == nil ? try? ClientConfiguration.load(option: connection.config) : nil
    guard let path = authority ?? login.map({ $0.stateDirectory + "/identity/authority.pem" }),
      let text = try? Runtime.disk.read(path, maximumBytes: 64 << 10),
      let certificate = Certificate(pem: String(decoding: text, as: UTF8.self)),
      certificate.isAuthority
    else {
      throw CommandFailure(
        .usage,
        authority.map { "\(printable($0)) is neither an authority's certificate nor 64 hex digits" }
          ?? "no login says which authority to trust",
        advice: "name the cluster's authority.pem or its fingerprint with --authority")
    }
    return sha256(certificate.der)
  }

  private func show(_ statement: JSONObject, _ ending: String, _ output: Output) -> ExitStatus {
    output.emit(statement)
    func text(_ key: String) -> String { statement.string(key) ?? "" }
    let dates = [("from", "since"), ("until", "until")].filter { !text($1).isEmpty }
    let period =
      dates.isEmpty ? "all dates" : dates.map { "\($0) \(text($1))" }.joined(separator: " ")
    let undated = statement.bool("with_undated") == true ? "with" : "without"
    let scope = statement.bool("contents_compared") == true ? "" : ", lists only"
    let title = "\(text("pacs"))\(scope), \(period), \(undated) undated studies"
    output.print(printable("\(title), at \(text("finished_at"))"))
    let signer = "\(text("gateway")) of the site \(text("site")) in the cluster \(text("cluster"))"
    output.print(printable("at \(text("pacs_address")), compared by \(signer)"))
    let levels = ["studies", "series", "objects"]
    var table = Table([.init("")] + levels.map { .init($0, .right) })
    for (title, key) in [("listed by the PACS", "listed"), ("here and readable", "readable")] {
      guard case .object(let counts)? = statement[key] else { continue }
      table.add([title] + levels.map { "\(counts.integer($0) ?? 0)" })
    }
    output.print(table)
    if statement.bool("contents_compared") == true {
      let compared = Units.count(statement.integer("compared_objects") ?? 0, "object")
      let corrected = statement.integer("corrected_objects") ?? 0
      output.print(
        "the contents of \(compared) equal those in the PACS"
          + (corrected > 0 ? "; \(corrected) of them are corrected now" : ""))
    } else if statement.bool("bytes_read") != true {
      output.print("only descriptions were read, no pixels")
    }
    if let count = statement.integer("own_answers"), count > 0 {
      output.print("\(Units.count(count, "further object")) \"Similar cases\", never stored")
    }
    let entries = ["gaps", "differences"].flatMap { statement.objects($0) ?? [] }
    for entry in entries.prefix(20) {
      let count = entry.integer("objects").flatMap { $0 > 0 ? Units.count($0, "object") : nil }
      let date = entry.string("date").flatMap { $0.isEmpty ? nil : $0 } ?? "no date"
      let name = [date, entry.string("study_uid"), count].compactMap { $0 }.filter { !$0.isEmpty }
      output.print(printable("\(name.joined(separator: " ")): \(entry.string("text") ?? "")"))
    }
    if entries.count > 20 { output.print("and \(entries.count - 20) more") }
    if !text("interruption").isEmpty {
      output.print(printable("the comparison has ended early: \(text("interruption"))"))
    }
    if case .array(let items)? = statement["not_compared"] {
      output.print("not compared:")
      for case .string(let item) in items { output.print(printable("  \(item)")) }
    }
    let verdict = ProofVerdict(of: statement)
    let headline = verdict.headline + "."
    switch verdict {
    case .complete: output.print(output.styled(headline, .green))
    case .listsAgree: output.print(headline)
    case .notComplete: output.print(output.styled(headline, .red))
    }
    output.print(printable("\(ending). Authority: \(text("authority_sha256"))"))
    return verdict == .notComplete ? .someFailed : .success
  }
}

/// The files of a proof (docs/formats/proof.md).
struct SignedProof {
  var statement: [UInt8] = []
  var signature: [UInt8] = []
  var certificates = ""
  /// The page, or nil if it is not beside a saved statement.
  var page: [UInt8]? = []

  private static let maximumBytes = 256 << 20

  /// Returns the paths of statement, signature, certificates and page.
  static func paths(for statement: String) -> [String] {
    let stem = statement.hasSuffix(".json") ? statement.dropLast(5) : statement[...]
    return [statement, statement + ".sig", statement + ".pem", stem + ".html"]
  }

  mutating func add(_ reply: ComparePacsReply) {
    statement += reply.statement
    signature += reply.signature
    certificates += reply.certificates
    page? += reply.page
  }

  func write(to path: String) throws {
    let contents = [statement, signature, Array(certificates.utf8), page ?? []]
    // The statement comes last, so that it never lacks its signature.
    for (path, bytes) in zip(Self.paths(for: path), contents).reversed() {
      try Runtime.disk.write(bytes, to: path, replacing: false)
    }
  }

  /// Returns the statement, or throws unless a gateway of the authority has signed it and its page.
  ///
  /// - Parameter fingerprint: the SHA-256 of the trusted authority's certificate, or nil if the
  ///   proof has just come from the cluster.
  func verified(by fingerprint: [UInt8]?) throws -> JSONObject {
    func failure(_ text: String, advice: String? = nil) -> CommandFailure {
      CommandFailure(.badInput, "the proof does not verify: \(text)", advice: advice ?? "")
    }
    let end = "-----END CERTIFICATE-----"
    let chain = certificates.split(separator: end).compactMap { Certificate(pem: $0 + end + "\n") }
    guard chain.count == 2, chain[1].isAuthority, chain[0].isSigned(by: chain[1]),
      let signer = chain[0].identity, signer.role == .gateway
    else { throw failure("its certificates are not those of a gateway and its authority") }
    guard chain[0].publicKey.isValid(signature, for: statement),
      let object = JSONObject(parsing: statement), object.string("type") == "proof"
    else { throw failure("the statement was changed, or has another signature") }
    let claimed = sha256(chain[1].der)
    guard claimed == fingerprint ?? claimed else {
      throw failure(
        "another authority has signed it, \(claimed.hex)",
        advice: "if the cluster had that one at the time, name it with --authority")
    }
    let time = UInt64(clamping: object.integer("finished_at_milliseconds") ?? 0)
    guard object.string("gateway") == signer.node, object.string("cluster") == signer.cluster,
      object.string("site") == signer.site, object.string("authority_sha256") == claimed.hex,
      chain[0].isValid(at: Timestamp(milliseconds: time))
    else { throw failure("its certificate is of another gateway or time") }
    guard object.integer("format") == 1 else { throw failure("it is of a later version") }
    guard page.map({ sha256($0).hex == object.string("page_sha256") }) != false else {
      throw failure("its page was changed")
    }
    return object
  }
}

extension SignedProof {
  /// Reads a saved proof by the path of its statement or of its page.
  init(at path: String) throws {
    let isPage = path.hasSuffix(".html")
    let paths = Self.paths(for: isPage ? path.dropLast(5) + ".json" : path)
    let disk = Runtime.disk
    statement = try disk.read(paths[0], maximumBytes: Self.maximumBytes)
    signature = try disk.read(paths[1], maximumBytes: 1024)
    certificates = String(decoding: try disk.read(paths[2], maximumBytes: 64 << 10), as: UTF8.self)
    page =
      isPage || disk.exists(paths[3])
      ? try disk.read(paths[3], maximumBytes: Self.maximumBytes) : nil
  }
}
