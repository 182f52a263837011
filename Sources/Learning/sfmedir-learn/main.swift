import DaemonSupport
import LearnTool
import Terminal

ProcessProtection.begin()
await LearnCommand.start()
