/// Compares the methods of `Protos` with the table of permissions.
enum PermissionRules {
  /// Returns the path of the table that has the methods of a schema.
  static func table(of schema: String) -> String {
    switch schema {
    case "Protos/federation.proto", "Protos/participant.proto":
      "Sources/Learning/LearningPolicy/LearningPermissions.swift"
    case "Protos/mo.proto": "Sources/Site/SitePolicy/OwnerRules.swift"
    case "Protos/mu.proto": "Sources/Site/SitePolicy/UserRules.swift"
    case "Protos/pacs.proto": "Sources/Site/SitePolicy/GatewayRules.swift"
    case "Protos/web.proto": "Sources/Site/SitePolicy/WebRules.swift"
    default: "Sources/Cluster/Enrollment/ClusterPermissions.swift"
    }
  }

  /// Methods without a line in the table. Nobody may call them.
  static func missingMethods(in schemas: [SourceFile], table: SourceFile) -> [Problem] {
    let entries = methods(in: table.tokens)
    return schemas.flatMap { schema in
      var service = ""
      return schema.lines.enumerated().compactMap { index, line -> Problem? in
        let words = line.split { !($0.isLetter || $0.isNumber) }
        guard words.count > 1 else { return nil }
        if words[0] == "service", line.hasPrefix("service ") { service = String(words[1]) }
        guard words[0] == "rpc" else { return nil }
        let entry = "\(service)Methods.\(words[1].prefix(1).lowercased())\(words[1].dropFirst())"
        guard !entries.contains(entry) else { return nil }
        return schema.problem(index + 1, "nobody may call this: add \(entry) to \(table.path)")
      }
    }
  }

  private static func methods(in tokens: [Token]) -> Set<String> {
    Set(
      tokens.indices.dropLast(2).compactMap { index in
        tokens[index].text.hasSuffix("Methods") && tokens[index + 1].isSymbol(".")
          ? "\(tokens[index].text).\(tokens[index + 2].text)" : nil
      })
  }
}
