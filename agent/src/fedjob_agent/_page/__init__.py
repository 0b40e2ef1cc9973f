"""The web page on which a site's steward decides without a terminal.

The page is plain forms without scripts. `views` reads the site's folder, and `actions` calls the functions behind the
commands. `notifications` tells the steward that something waits. All of it runs in threads beside the agent, and shares
only files with it. Start with `server`.
"""
