# Creates the restricted tenant, its token and its environment.
source "$(dirname "$0")/lib.sh"

admin tenant create shop --restricted
admin token create --tenant shop --user ci --role admin --quiet >/root/token
admin env create dev --tier development
eventually prints ready admin agent list
