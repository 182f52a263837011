import Base
import ClusterClient
import DevCluster
import Terminal

enum DevTable {
  static func examine(_ cluster: DevCluster) async -> [(DevNode, DevHealth)] {
    let readiness = try? await cluster.readiness()
    return await cluster.members.concurrentMap { node in
      if cluster.processes.running(node) == nil { return (node, .stopped) }
      guard let readiness else { return (node, .silent("the operator has no identity yet")) }
      return (node, await readiness.health(of: node, timeout: .seconds(5)))
    }
  }

  static func show(
    _ rows: [(DevNode, DevHealth)], _ cluster: DevCluster, to output: Output
  ) {
    var table = Table([
      .init("node"), .init("role"), .init("pid", .right), .init("address"), .init("state"),
    ])
    for (node, health) in rows {
      let pid = cluster.processes.running(node)?.pid
      table.add([
        node.name, node.role.rawValue, pid.map { "\($0)" } ?? "-", "\(node.address)",
        health.text,
      ])
      var line: JSONObject = [
        "type": "node", "node": .string(node.name), "role": .string(node.role.rawValue),
        "pid": pid.map { JSONValue($0) } ?? .null, "address": .string("\(node.address)"),
        "state": .string(health.name), "log": .string(cluster.folder.log(node.name)),
      ]
      switch health {
      case .problem(let problem), .wrongStore(let problem), .silent(let problem):
        line["problem"] = .string(problem)
      case .ok, .stopped: break
      }
      output.emit(line)
    }
    output.print(table)
  }
}
