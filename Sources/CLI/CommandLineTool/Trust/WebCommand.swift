import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import SiteMessages
import Terminal

struct WebCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "web",
    abstract: "Decide who can log in to the page and the HTTP API.",
    subcommands: [
      WebStatusCommand.self, WebAdmitCommand.self, WebAccountCommand.self, WebRevokeCommand.self,
    ])
}

struct WebStatusCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "status",
    abstract: "Show the login provider, and the sessions, tokens and links.",
    discussion: """
      EXAMPLE
        sfmedir admin web status

      JSON: a line {"type":"person"} for each person with person, title, sessions, tokens, \
      used_at_milliseconds; a line {"type":"link"} for each link to a study with link_id, person, \
      recipient, study_id, ends_at_milliseconds, wrong_codes; then one {"type":"web"} with url, \
      issuer, links (whether they are allowed).
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    Self.show(
      try await connection.remote(.web, output).call(WebServerMethods.webStatus, Empty()), output)
    return .success
  }

  static func show(_ status: WebStatusReply, _ output: Output) {
    var lines = ["page       \(status.url)", "provider   none; 'sfmedir admin web admit' adds one"]
    if let provider = status.provider {
      func holders(_ values: [String]) -> String {
        values.isEmpty ? "nobody" : "\(provider.rolesClaim) has \(values.joined(separator: " or "))"
      }
      lines[1] = "provider   \(provider.issuer), client \(provider.clientID)"
      lines += [
        "redirect   \(status.url)/auth/callback", "readers    \(holders(provider.readers))",
        "uploaders  \(holders(provider.uploaders))", "research   \(holders(provider.researchers))",
      ]
    }
    lines.append(
      status.allowsStudyLinks
        ? "links      allowed; 'sfmedir admin web revoke --links' ends them"
        : "links      off; 'sfmedir admin web admit --links' allows links to studies")
    for line in lines { output.print(printable(line)) }
    var table = Table([
      .init("person"), .init("sessions", .right), .init("tokens", .right), .init("last use"),
      .init("full name", isCut: true),
    ])
    for person in status.people {
      output.emit("person", person)
      table.add([
        person.person, "\(person.sessions)", "\(person.tokens)",
        Units.time(milliseconds: person.usedAtMilliseconds), person.title,
      ])
    }
    var links = Table([
      .init("link"), .init("made by"), .init("study"), .init("ends"), .init("wrong codes", .right),
      .init("recipient", isCut: true),
    ])
    for link in status.studyLinks {
      output.emit("link", link)
      links.add([
        link.linkID, link.person, link.studyID.shortID,
        Units.time(milliseconds: link.endsAtMilliseconds), "\(link.wrongCodes)", link.recipient,
      ])
    }
    output.emit([
      "type": "web", "url": .string(status.url), "issuer": .string(status.provider?.issuer ?? ""),
      "links": .bool(status.allowsStudyLinks),
    ])
    for (shown, count) in [(table, status.people.count), (links, status.studyLinks.count)]
    where count > 0 {
      output.print()
      output.print(shown)
    }
  }
}

struct WebAdmitCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "admit",
    abstract: "Admit an OpenID Connect provider, or allow links to studies.",
    discussion: """
      Register a client at the provider first, with the code flow and the redirect URL \
      URL/auth/callback. The ID token or UserInfo must have the claim for roles. Other settings \
      replace the present ones, and end the sessions and tokens of the provider's people.

      --links lets readers make links that open one study, with a code, for a patient or a \
      colleague without a login. Links are off until then.

      EXAMPLE
        sfmedir admin web admit https://login.example/realms/staff --client sfmedir \\
          --claim groups --reader radiology --uploader pacs-team --secret-file secret.txt
        sfmedir admin web admit --links

      JSON: the lines of 'sfmedir admin web status'.

      Exit codes: 0; 69 the provider does not answer, and nothing was changed.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The provider's issuer URL.") var issuer: String?
  @Option(help: ArgumentHelp("The client's id at the provider.", valueName: "id")) var client:
    String?
  @Option(
    help: ArgumentHelp(
      "A file with the client's secret (default: a public client).", valueName: "file"))
  var secretFile: String?
  @Option(
    help: ArgumentHelp(
      "The claim with groups or roles; dots separate nested ones.", valueName: "name"))
  var claim: String?
  @Option(help: ArgumentHelp("A value of the claim that makes a reader.", valueName: "value"))
  var reader: [String] = []
  @Option(help: ArgumentHelp("A value of the claim that makes an uploader.", valueName: "value"))
  var uploader: [String] = []
  @Option(help: ArgumentHelp("A value of the claim that makes a researcher.", valueName: "value"))
  var researcher: [String] = []
  @Option(help: "The scopes to request besides openid.") var scopes = "profile"
  @Flag(help: "Allow links to studies, in place of a provider.") var links = false

  func validate() throws {
    if links {
      guard [issuer, client, claim, secretFile].allSatisfy({ $0 == nil }),
        (reader + uploader + researcher).isEmpty
      else { throw ValidationError("--links excludes the settings of a provider") }
      return
    }
    guard issuer != nil, client != nil, claim != nil else {
      throw ValidationError("give the issuer with --client and --claim, or --links")
    }
    guard !(reader + uploader + researcher).isEmpty else {
      throw ValidationError("give --reader, --researcher or --uploader")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    guard let issuer, let client, let claim else {
      let status = try await connection.remote(.web, output).call(
        WebServerMethods.admit, AdmitRequest(subject: .studyLinks(Empty())),
        during: "allowing links")
      WebStatusCommand.show(status, output)
      return .success
    }
    var text = try secretFile.map { try Runtime.disk.read($0, maximumBytes: 4096) } ?? []
    var provider = IdentityProvider(
      issuer: issuer, clientID: client, clientSecret: Array(text.prefix { $0 != 10 && $0 != 13 }),
      scopes: scopes.split { $0 == " " || $0 == "," }.map(String.init), rolesClaim: claim,
      readers: reader, uploaders: uploader, researchers: researcher)
    defer {
      zero(&text)
      zero(&provider.clientSecret)
    }
    let status = try await connection.remote(.web, output).call(
      WebServerMethods.admit, AdmitRequest(subject: .provider(provider)),
      during: "admitting the provider")
    WebStatusCommand.show(status, output)
    return .success
  }
}

struct WebAccountCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "account",
    abstract: "Make the token of a service account, for a script that runs for months.",
    discussion: """
      A person's token ends 7 days after that person's last login. This one does not. It is \
      printed once, and replaces the former token of the account. Audit, history and \
      'sfmedir admin web revoke' call the account service-NAME.

      EXAMPLE
        sfmedir admin web account nightly --role researcher --days 180

      JSON: one line {"type":"account"} with person, url, token.
      """)

  @OptionGroup var connection: ConnectionOptions
  @Argument(help: "Small letters, digits and hyphens.") var name: String
  @Option(help: "reader, researcher or uploader; can be repeated.") var role: [String]
  @Option(help: "Days until the token ends, at most 400.") var days: UInt32 = 365

  func execute(_ output: Output) async throws -> ExitStatus {
    let request = AdmitRequest(
      subject: .account(ServiceAccount(name: name, roles: role, days: days)))
    let reply = try await connection.remote(.web, output).call(
      WebServerMethods.admit, request, during: "making the account")
    output.emit([
      "type": "account", "person": .string("service-\(name)"), "url": .string(reply.url),
      "token": .string(reply.token),
    ])
    output.print(printable("export SFMEDIR_URL=\(reply.url)"))
    output.print(printable("export SFMEDIR_TOKEN=\(reply.token)"))
    output.remark("any former token of this account has ended")
    output.remark("to end this one: sfmedir admin web revoke service-\(name)")
    return .success
  }
}

struct WebRevokeCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "revoke",
    abstract: "End a person's logins or links, or remove the provider.",
    discussion: """
      A person can log in again as long as the provider or a certificate admits them. 'sfmedir \
      admin member revoke' also ends the logins that a certificate has started. Both end the \
      person's links to studies. After --links, no former link works again.

      EXAMPLE
        sfmedir admin web revoke anna-meier-3f9c2a1b7d04e6c5
        sfmedir admin web revoke --provider
        sfmedir admin web revoke --link 5c1e09a7b2d43f68

      JSON: one line {"type":"summary"} with ended.

      Exit codes: 0; 66 the person has no login, or there is no such link.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "A name from 'sfmedir admin web status'.") var person: String?
  @Flag(help: "Remove the provider, with all logins of its people.") var provider = false
  @Option(help: ArgumentHelp("End this link to a study.", valueName: "id")) var link: String?
  @Flag(help: "End all links to studies, and forbid new ones.") var links = false

  func validate() throws {
    guard [person != nil, provider, link != nil, links].count(where: { $0 }) == 1 else {
      throw ValidationError("give either a person, --provider, --link or --links")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    var request = EndLoginsRequest(target: links ? .studyLinks(Empty()) : .provider(Empty()))
    if let person { request.target = .person(person) }
    if let link { request.target = .studyLink(link) }
    let reply = try await connection.remote(.web, output).call(
      WebServerMethods.endLogins, request, during: "ending the logins")
    if let person, reply.logins == 0 {
      throw CommandFailure(
        .notFound, "'\(printable(person))' has no link, session or token",
        advice: "'sfmedir admin web status' lists the names")
    }
    if let link, reply.logins == 0 {
      throw CommandFailure(
        .notFound, "no link has the id '\(printable(link))'",
        advice: "'sfmedir admin web status' lists the links")
    }
    output.emit(["type": "summary", "ended": JSONValue(reply.logins)])
    output.print("\(Units.count(reply.logins, links || link != nil ? "link" : "login")) ended")
    return .success
  }
}
